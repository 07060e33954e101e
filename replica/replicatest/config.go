package replicatest

import (
	"sync/atomic"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/router/ownwrites"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/shard/shardevent"
	"github.com/kiloraft/kiloraft/storage"
)

// Config returns the configuration of node 1 in a new cluster without users or limits. The store's steps run on pool.
// It has no oracle, lessor or router, and panics if it calls one: a test sets those that it needs.
func Config(e env.Env, engine *storage.Engine, pool env.Queue) replica.Config {
	return replica.Config{
		Node: 1, Env: e, Engine: engine, DiskPool: pool, ScanPool: pool, MaintenancePool: pool,
		Revisions: absent{}, Oracle: absentOracle{}, Lessor: absent{}, Leases: absent{}, LeaseRights: absent{},
		Shards: absent{}, Router: absent{},

		RoundTrip:    new(retry.RoundTrip),
		OwnWrites:    new(ownwrites.Log),
		Overload:     &overload.Monitor{Now: env.Stopwatch(e)},
		Rates:        ratelimit.New(e.Now, nil),
		HeardPolicy:  policyseq.NewHeard(func() {}),
		Quarantine:   new(quarantine.Set),
		MayBeStandby: new(atomic.Bool),

		Address:           func(shard.NodeID) string { return "" },
		ChecksLeaseRights: func() bool { return false },
		Cutoffs:           func() (replica.Cutoffs, bool) { return replica.Cutoffs{}, true },
		DescriptorChanged: func(shard.Descriptor, bool, uint64) {},
		LeaderChanged:     func(shard.ID, raftgroup.Leadership) {},
		LeasesKnownAlive:  func([]shard.LeaseID, shard.Revision) bool { return false },
		MetaRecovered:     func() bool { return false },
		MetaWritten:       func(_, _ []byte) {},
		RoutedRevision:    func() shard.Revision { return 0 },
		SendDatagram:      func(shard.NodeID, []byte) bool { return false },
		ShardChanged:      func(shardevent.Event) {},
		UnixNow:           func() uint64 { return 0 },
		Vouch:             func(shard.NodeID) {},
	}
}

// absent stands for the parts of a node that a test does not reach.
type absent struct {
	replica.RevisionClient
	replica.Lessor
	replica.Leases
	replica.LeaseRights
	replica.Shards
	replica.Router
}

// absentOracle is apart from absent, because the lessor has a method Serve, too.
type absentOracle struct{ replica.RevisionOracle }
