package etcdapi

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/replica/replicatest"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/server/internal/calls"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// nodeConfig returns what a node at the newest cluster version passes to New, except for what needs a cluster. The
// node's peers are near, it has no users and no limits, and its cluster has never been a standby.
func nodeConfig() Config {
	const version = clusterversion.Newest
	gate := clusterversion.NewGate(clusterversion.State{Newest: version, Minimum: version, Active: version})
	began, log := time.Now(), slog.New(slog.DiscardHandler)
	now := func() time.Duration { return time.Since(began) }
	return Config{
		Node: 1, Log: log, Identify: admitAll, RoundTrip: new(retry.RoundTrip), MayBeStandby: new(atomic.Bool),

		Gate:            gate,
		MetaLeader:      func() (shard.NodeID, uint64) { return 1, 1 },
		Partitioned:     func() bool { return false },
		ElectionTimeout: func() time.Duration { return time.Second },
		Overload:        &overload.Monitor{Now: now},
		Rates:           ratelimit.New(now, log),
		Refusals:        refusals.NewLog(now),
		Calls:           calls.NewRecorder(calls.Config{Log: log, Slow: func() time.Duration { return 0 }}),
	}
}

// nodeConfigIn is nodeConfig for a node that reaches a cluster through c. A routertest.Cluster replicates nothing, so
// the node's own store has no replicas.
func nodeConfigIn(t *testing.T, cluster *routertest.Cluster, c *client.Client) Config {
	cfg := nodeConfig()
	store := newEmptyStore(t)
	cfg.Client, cfg.Cluster, cfg.Closer, cfg.KnownRevision = c, cluster.ID, store.Closer(), store.NewestRevision
	cfg.NewestRevision, cfg.ShardMap, cfg.Compactions = c.Revision, shardsOf{cluster}, store
	cfg.PollLeader = func(ctx context.Context) error {
		_, err := c.Revision(ctx)
		return err
	}
	cfg.SpansShards = func(start, end []byte, n int) bool {
		span := shard.Span{Start: shard.UserKey(start), End: shard.UserSpan().End}
		if end != nil {
			span.End = shard.UserKey(end)
		}
		return shardsOf{cluster}.countIn(span) > n
	}
	return cfg
}

// shardsOf is the ShardMap of a node that has replicas of all shards.
type shardsOf struct{ *routertest.Cluster }

func (c shardsOf) countIn(span shard.Span) (n int) {
	for _, s := range c.Shards() {
		if s.Descriptor.Span.Overlaps(span) {
			n++
		}
	}
	return n
}

func (c shardsOf) HasSeveral(span shard.Span) bool { return c.countIn(span) > 1 }

func (c shardsOf) CanScreen(keys [][]byte) bool {
	shards := map[*routertest.Shard]bool{}
	for _, key := range keys {
		shards[c.ShardOf(shard.UserKey(key))] = true
	}
	for coordinator := range shards {
		leader, _ := coordinator.Descriptor.Replica(coordinator.Leader)
		for s := range shards {
			if _, ok := s.Descriptor.ReplicaOn(leader.Node); !ok {
				return false
			}
		}
	}
	return true
}

// noRevisions is the replica.RevisionClient of a store that never writes.
type noRevisions struct{ replica.RevisionClient }

func (noRevisions) NewestKnown() shard.Revision { return 0 }

func newEmptyStore(t *testing.T) *replica.Store {
	loop := envtest.New(1)
	engine, err := storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), Env: loop, Simulated: true,
		Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := engine.Close(); err != nil {
			t.Error(err)
		}
	})
	engine.Gate().Raise(clusterversion.Newest, clusterversion.Newest) // nothing is stored
	cfg := replicatest.Config(loop, engine, loop)
	cfg.Revisions = noRevisions{}
	return replica.NewStore(cfg)
}
