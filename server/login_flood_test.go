package server

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

// BenchmarkLoginFlood reports the p99 of a user's puts on one node, alone and beside 64 callers that guess passwords without a pause.
// The user under attack has never logged in, so the guesses need bcrypt. Run it with -benchtime 1x.
func BenchmarkLoginFlood(b *testing.B) {
	conn := startServer(b)
	ctx, users := b.Context(), etcdserverpb.NewAuthClient(conn)
	finalizeSingleNode(ctx, conn)
	hash := base64.StdEncoding.EncodeToString(succeed(bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.DefaultCost)))
	succeed(users.UserAdd(ctx, &etcdserverpb.AuthUserAddRequest{Name: "victim", HashedPassword: hash}))
	succeed(users.UserAdd(ctx, &etcdserverpb.AuthUserAddRequest{Name: "root", Password: "secret"}))
	succeed(users.UserGrantRole(ctx, &etcdserverpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	succeed(users.AuthEnable(ctx, &etcdserverpb.AuthEnableRequest{}))
	token := succeed(users.Authenticate(ctx, &etcdserverpb.AuthenticateRequest{Name: "root", Password: "secret"})).Token
	root, kv := metadata.AppendToOutgoingContext(ctx, "token", token), etcdserverpb.NewKVClient(conn)

	for b.Loop() {
		quiet := p99OfPuts(root, kv)
		flood, stop := context.WithCancel(ctx)
		var guessers sync.WaitGroup
		for range 64 {
			guesser := etcdserverpb.NewAuthClient(dial(b, addressOf(conn), insecure.NewCredentials()))
			guessers.Go(func() {
				for i := 0; flood.Err() == nil; i++ {
					_, _ = guesser.Authenticate(flood, &etcdserverpb.AuthenticateRequest{Name: "victim", Password: fmt.Sprint(i)})
				}
			})
		}
		flooded := p99OfPuts(root, kv)
		stop()
		guessers.Wait()
		b.ReportMetric(float64(quiet.Microseconds()), "quiet-p99-µs")
		b.ReportMetric(float64(flooded.Microseconds()), "flooded-p99-µs")
		b.ReportMetric(float64(flooded)/float64(quiet), "ratio")
	}
}

// p99OfPuts has 16 clients put for 20 s.
func p99OfPuts(ctx context.Context, kv etcdserverpb.KVClient) time.Duration {
	var clients sync.WaitGroup
	latencies, end := make([][]time.Duration, 16), time.Now().Add(20*time.Second)
	for i := range latencies {
		clients.Go(func() {
			for began := time.Now(); began.Before(end); began = time.Now() {
				succeed(kv.Put(ctx, &etcdserverpb.PutRequest{Key: fmt.Append(nil, "key", i)}))
				latencies[i] = append(latencies[i], time.Since(began))
			}
		})
	}
	clients.Wait()
	all := slices.Concat(latencies...)
	slices.Sort(all)
	return all[len(all)*99/100]
}
