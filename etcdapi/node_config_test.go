package etcdapi

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/replica/replicatest"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// nodeConfig is nodeConfigIn for a new cluster of one node.
func nodeConfig(t *testing.T) Config {
	cluster := routertest.NewCluster(1, 1, 1)
	c, err := client.Open(t.Context(), client.Options{Endpoints: []string{cluster.AddressOf(1)},
		Dialer: &routertest.Direct{Cluster: cluster}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return nodeConfigIn(t, cluster, c)
}

// nodeConfigIn returns what a node at the newest cluster version passes to New, if it reaches a cluster through c. The
// node's peers are near, it has no users, limits or alarms, and its cluster has never been a standby. A
// routertest.Cluster replicates nothing, so the node's own store has no replicas.
func nodeConfigIn(t *testing.T, cluster *routertest.Cluster, c *client.Client) Config {
	began, log := time.Now(), slog.New(slog.DiscardHandler)
	now := func() time.Duration { return time.Since(began) }
	store, gate := newEmptyStore(t)
	authenticator := authn.New(nil)
	same, none := func() *client.Client { return c }, func() []shard.NodeID { return nil }
	return Config{
		Client: c, BulkClient: same, WatchClient: same, Cluster: cluster.ID, Node: 1, Log: log,
		Member: memberWithoutReplicas{}, Policy: withoutUsers{}, Authenticator: authenticator,
		Identify: func(ctx context.Context, _ string) (authn.Caller, error) {
			caller := &peer.Peer{Addr: &net.TCPAddr{}, LocalAddr: insecureConnection{}}
			return authenticator.Identify(peer.NewContext(ctx, caller))
		},

		Gate:             gate,
		LocalReader:      store.LocalReader(),
		Compactions:      store,
		KnownRevision:    store.NewestRevision,
		NewestRevision:   c.Revision,
		ShardMap:         shardsOf{cluster},
		SpansShards:      shardsOf{cluster}.spansMoreThan,
		RoundTrip:        new(retry.RoundTrip),
		MetaLeader:       func() (shard.NodeID, uint64) { return 1, 1 },
		Partitioned:      func() bool { return false },
		ElectionTimeout:  func() time.Duration { return time.Second },
		CompactionSpread: func() time.Duration { return 0 },
		QuotaBytes:       func() int64 { return member.UnlimitedBytes },
		UsableBytes:      func() int64 { return 0 },
		Corrupt:          none,
		NoSpace:          none,
		Overload:         &overload.Monitor{Now: now},
		Rates:            ratelimit.New(now, log),
		Refusals:         refusals.NewLog(now),
		Calls:            calls.NewRecorder(calls.Config{Log: log, Slow: func() time.Duration { return 0 }}),

		PollLeader: func(ctx context.Context) error {
			_, err := c.Revision(ctx)
			return err
		},
		// Clients have asked for every compaction.
		RequestedCompaction: func(context.Context) (client.Revision, error) { return shard.MaxRevision, nil },
		MayBeStandby:        new(atomic.Bool),
		ReadStandby:         func(context.Context) (*standbypb.Record, error) { return &standbypb.Record{}, nil },
	}
}

// insecureConnection stands in for what the node's listener says of a connection to a port without TLS.
type insecureConnection struct{ net.Addr }

func (insecureConnection) Closed() context.Context { return context.Background() }
func (insecureConnection) Port() *authn.Port       { return &authn.Port{Kind: authn.InsecurePort} }
func (insecureConnection) Admitted() bool          { return true }
func (insecureConnection) Admit()                  {}

// memberWithoutReplicas has the one method that serves keys. Package server tests the others, on real nodes.
type memberWithoutReplicas struct{ Member }

func (memberWithoutReplicas) ReadStale(context.Context, []byte) (client.KeyValue, client.Revision, error) {
	return client.KeyValue{}, 0, shard.ErrUnavailable
}

// withoutUsers is the Policy of a cluster in which nobody has added a user. Package server tests the changes.
type withoutUsers struct{ Policy }

func (withoutUsers) Read(done func(*auth.View, error)) { done(auth.NewView(&auth.Policy{}), nil) }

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

func (c shardsOf) spansMoreThan(start, end []byte, n int) bool {
	span := shard.Span{Start: shard.UserKey(start), End: shard.UserSpan().End}
	if end != nil {
		span.End = shard.UserKey(end)
	}
	return c.countIn(span) > n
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

func newEmptyStore(t *testing.T) (*replica.Store, *clusterversion.Gate) {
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
	store := replica.NewStore(cfg)
	return store, engine.Gate()
}
