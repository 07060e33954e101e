package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// watchWarnings counts the log's lines about refused watches.
type watchWarnings struct{ atomic.Int64 }

func (w *watchWarnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "refusing new watches") && strings.Contains(string(line), "raise --memory") {
		w.Add(1)
	}
	return len(line), nil
}

// watchUntilRefused creates watches on one stream until one is refused, and returns how many are open.
func watchUntilRefused(t *testing.T, stream etcdpb.Watch_WatchClient, key func(i int) string) (open int) {
	for sent, refused := 0, false; !refused; {
		const batch = 500
		for range batch {
			q := &etcdpb.WatchCreateRequest{Key: []byte(key(sent))}
			create := &etcdpb.WatchRequest_CreateRequest{CreateRequest: q}
			succeed(0, stream.Send(&etcdpb.WatchRequest{RequestUnion: create}))
			sent++
		}
		for range batch {
			switch res := succeed(stream.Recv()); {
			case res.Created && !res.Canceled:
				open++
			case res.Created && res.CancelReason == admission.ErrTooManyWatches.Error():
				refused = true
			default:
				t.Fatalf("after %d watches: %v", open, res)
			}
		}
	}
	return open
}

// The node has the smallest budget of watches, 24 MiB.
func TestAtTheLimitOnlyNewWatchesAreRefused(t *testing.T) {
	cputest.Long(t)
	for name, c := range map[string]struct{ keys, watchesMin int }{"OwnKeys": {1 << 20, 7000}, "OneKey": {1, 24_000}} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			var warnings watchWarnings
			address := addressOf(startServerWith(t, 1, func(c *Config) {
				c.CallBytesMax, c.Logger = 1, slog.New(slog.NewTextHandler(&warnings, nil))
			}))
			greedy, other := etcdClient(t, address), etcdClient(t, address)
			key := func(i int) string { return fmt.Sprintf("%06d", i%c.keys) }
			stream := succeed(etcdpb.NewWatchClient(greedy.ActiveConnection()).Watch(ctx))
			watches := watchUntilRefused(t, stream, key)
			if watches < c.watchesMin || warnings.Load() != 1 {
				t.Errorf("%d watches are open, and the log has %d warnings", watches, warnings.Load())
			}
			refusal := <-greedy.Watch(ctx, "refused")
			if err := refusal.Err(); !errors.Is(err, rpctypes.ErrTooManyRequests) {
				t.Errorf("etcd's client reports %v", err)
			}
			if res := <-other.Watch(ctx, "other", clientv3.WithCreatedNotify()); !res.Created || res.Canceled {
				t.Errorf("another connection gets %v", res.Err())
			}

			// The events of all watches together exceed their room.
			var puts []clientv3.Op
			for i := range min(watches, c.keys) {
				puts = append(puts, clientv3.OpPut(key(i), strings.Repeat("x", 1000)))
			}
			for chunk := range slices.Chunk(puts, 1000) {
				succeed(other.Txn(ctx).Then(chunk...).Commit())
			}
			served := map[int64]bool{}
			for len(served) < watches {
				res, err := stream.Recv()
				if err != nil || len(res.Events) != 1 || served[res.WatchId] {
					t.Fatalf("after %d of %d events: %v, %v", len(served), watches, res, err)
				}
				served[res.WatchId] = true
			}
		})
	}
}

// A watch of 40 shards takes 80 KiB, so the smallest budget holds about 300 that share nothing.
func TestWideWatchesAtTheLimit(t *testing.T) {
	cputest.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	conn := startServerWith(t, 1, func(c *Config) { c.CallBytesMax = 1 })
	split := new(pb.SplitShardRequest)
	for i := range 39 {
		split.Keys = append(split.Keys, fmt.Appendf(nil, "k/%02d", i))
	}
	succeed(pb.NewAdminClient(conn).SplitShard(ctx, split))
	greedy, agents := etcdClient(t, addressOf(conn)), etcdClient(t, addressOf(conn))
	first := succeed(greedy.Put(ctx, "k/00", "first")).Header.Revision

	// The agents resume on one stream, without waiting for each other.
	const resumed = 1000
	stream := succeed(etcdpb.NewWatchClient(agents.ActiveConnection()).Watch(ctx))
	for range resumed {
		q := &etcdpb.WatchCreateRequest{Key: []byte("k/"), RangeEnd: []byte("k0"), StartRevision: first}
		succeed(0, stream.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: q}}))
	}
	for served := map[int64]bool{}; len(served) < resumed; {
		res, err := stream.Recv()
		if err != nil || res.Canceled || served[res.WatchId] {
			t.Fatalf("after %d events: %v, %v", len(served), res, err)
		}
		if len(res.Events) > 0 {
			served[res.WatchId] = true
		}
	}

	// The node knows the shards by then, so a refusal has its true reason.
	for i := 0; ; i++ {
		events := greedy.Watch(ctx, "k/", clientv3.WithRange(fmt.Sprint("k0", i)), clientv3.WithRev(first))
		if res := <-events; len(res.Events) == 0 {
			if i < 200 || !errors.Is(res.Err(), rpctypes.ErrTooManyRequests) {
				t.Fatalf("watch %d ends with %v", i, res.Err())
			}
			break
		}
	}
	newcomer := etcdClient(t, addressOf(conn))
	if res := <-newcomer.Watch(ctx, "k", clientv3.WithPrefix(), clientv3.WithRev(first)); len(res.Events) != 1 {
		t.Errorf("another connection gets %v", res.Err())
	}
}
