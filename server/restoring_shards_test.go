package server_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const restoreThreshold = 1 << 30

// restoringCluster is a cluster whose shards are restoring.
type restoringCluster struct {
	*clustertest.Cluster
	t      testing.TB
	admin  pb.AdminClient
	client *client.Client
	id     uint64
}

func startRestoring(t testing.TB, cfg clustertest.Config) *restoringCluster {
	c := &restoringCluster{Cluster: clustertest.Start(t, cfg), t: t}
	c.admin, c.client = pb.NewAdminClient(c.Conn()), c.Client()
	begun, err := c.admin.BeginRestore(t.Context(), &pb.BeginRestoreRequest{Identity: "a backup", Revision: restoreThreshold})
	if err != nil {
		t.Fatal(err)
	}
	c.id = begun.Restore.Id
	return c
}

func (c *restoringCluster) write(rows shard.RestoreRows) {
	outcome := make(chan error, 1)
	c.client.Router().Restore(shard.RestoreID(c.id), rows, time.Minute, func(err error) { outcome <- err })
	if err := <-outcome; err != nil {
		c.t.Error(err)
	}
}

func (c *restoringCluster) end() {
	if _, err := c.admin.EndRestore(c.t.Context(), &pb.EndRestoreRequest{Id: c.id}); err != nil {
		c.t.Fatal(err)
	}
}

func TestEarlyClientsOfEveryKind(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c, ctx, key := startRestoring(t, clustertest.Config{Shards: 2}), t.Context(), []byte("a")
	largest, meta := bytes.Repeat([]byte("v"), shard.ValueBytesMax), shard.KeyMeta{CreateRevision: 3, Version: 7}
	var rows shard.RestoreRows
	for _, key := range []string{"a", "b", "\xf0", "\xf1"} { // more than a request holds, in both shards
		rows = rows.Append([]byte(key), largest, 500, meta)
	}
	c.write(rows)

	clustertest.Eventually(t, "a client gives up with the cause", func() error {
		brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		_, err := c.client.Get(brief, key)
		if gaveUp, ok := errors.AsType[*client.GaveUpError](err); !ok || gaveUp.Last != shard.ErrRestoring {
			return fmt.Errorf("%v, want %q", err, shard.ErrRestoring)
		}
		return nil
	})

	conn, err := grpc.NewClient("passthrough:///"+c.Endpoints[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	kv := etcdpb.NewKVClient(conn)
	requireCause := func(_ any, err error) {
		t.Helper()
		if s := status.Convert(err); s.Code() != codes.Unavailable || !strings.Contains(s.Message(), shard.ErrRestoring.Error()) {
			t.Errorf("etcd's client gets %v", err)
		}
	}
	put := func(key string) *etcdpb.RequestOp {
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: []byte(key)}}}
	}
	requireCause(kv.Range(ctx, &etcdpb.RangeRequest{Key: key}))
	requireCause(kv.Range(ctx, &etcdpb.RangeRequest{Key: key, Serializable: true}))
	requireCause(kv.Range(ctx, &etcdpb.RangeRequest{Key: key, RangeEnd: []byte{0}, CountOnly: true}))
	requireCause(kv.Put(ctx, &etcdpb.PutRequest{Key: key}))
	requireCause(kv.Txn(ctx, &etcdpb.TxnRequest{Success: []*etcdpb.RequestOp{put("a"), put("\xf0")}}))

	watch, err := etcdpb.NewWatchClient(conn).Watch(ctx)
	if err == nil {
		err = watch.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: &etcdpb.WatchCreateRequest{Key: key}}})
	}
	if err == nil {
		_, err = watch.Recv()
	}
	if err != nil {
		t.Fatalf("a watch during the restore: %v", err)
	}

	c.end()
	for _, key := range []string{"a", "\xf1"} {
		if got, err := c.client.Get(ctx, []byte(key)); err != nil || !bytes.Equal(got.Value, largest) || got.Revision != 500 {
			t.Errorf("%q has %d bytes of revision %d: %v", key, len(got.Value), got.Revision, err)
		}
	}
	if _, err := kv.Put(ctx, &etcdpb.PutRequest{Key: key}); err != nil {
		t.Fatal(err)
	}
	if got, err := watch.Recv(); err != nil || len(got.Events) != 1 || got.Events[0].Kv.Version != 8 || got.Events[0].Kv.ModRevision <= restoreThreshold {
		t.Errorf("the watch that has waited gets %v, %v", got, err)
	}
}

// BenchmarkRestoreRows writes 1 MiB of random values in each iteration, into three shards of three nodes within this process. Log
// entries that are still under way when a memtable is flushed get into tables, so more bytes in flight cost more CPU.
func BenchmarkRestoreRows(b *testing.B) {
	for _, c := range []struct{ callKiB, calls int }{{1000, 16}, {1000, 6}, {500, 12}, {250, 24}, {250, 12}} {
		b.Run(fmt.Sprintf("%dx%dKiB", c.calls, c.callKiB), func(b *testing.B) { benchmarkRestoreRows(b, c.callKiB<<10, c.calls) })
	}
}

func benchmarkRestoreRows(b *testing.B, callBytes, callsInFlight int) {
	const shards, valueBytes = 3, 4 << 10
	c := startRestoring(b, clustertest.Config{Nodes: 3, Shards: shards, Change: func(c *server.Config) { c.MemoryBytes = 256 << 20 }})
	values := make([]byte, callBytes)
	rand.Read(values)
	b.SetBytes(1 << 20)
	b.ResetTimer()
	var writers sync.WaitGroup
	for writer := range callsInFlight {
		writers.Go(func() {
			var rows shard.RestoreRows
			for call := writer; call*callBytes < b.N<<20; call += callsInFlight {
				rows = rows[:0]
				for i := range callBytes / valueBytes {
					key := fmt.Appendf([]byte{byte(call%shards*256/shards + 1)}, "%09d/%03d", call, i)
					rows = rows.Append(key, values[i*valueBytes:][:valueBytes], 5, shard.KeyMeta{CreateRevision: 5, Version: 1})
				}
				c.write(rows)
			}
		})
	}
	writers.Wait()
	b.StopTimer()
}
