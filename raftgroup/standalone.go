package raftgroup

import (
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

// Standalone completes cfg for a host that runs without the rest of a Kiloraft node, as in docs/examples/multiraft and
// in tests. It fills each missing dependency with a stand-in. These describe an idle node whose shards are small and
// whose peers are near. A store that has lost synced writes causes a panic.
//
// The caller sets Node, Incarnation, Env, Engine, Transport and NewMachine. Unless it also sets Nodes, no node supports
// another one, so there are no leases and no group sleeps. The stand-ins take every span for free, so a caller whose
// shards split or merge must set ReserveSpan, Covers and Pinned too.
func Standalone(cfg Config) Config {
	if cfg.ReserveSpan == nil {
		cfg.ReserveSpan = func(*storage.ReplicaState) (func(), error) { return func() {}, nil }
	}
	if cfg.Pinned == nil {
		cfg.Pinned = func(shard.ID) bool { return false }
	}
	if cfg.Covers == nil {
		cfg.Covers = func(shard.ID, []byte) bool { return false }
	}
	if cfg.Spares == nil {
		cfg.Spares = func(shard.ID, shard.NodeID) bool { return false }
	}
	if cfg.ShardBytes == nil {
		cfg.ShardBytes = func(shard.ID) int64 { return 0 }
	}
	if cfg.SnapshotBytes == nil {
		cfg.SnapshotBytes = func(shard.ID) uint64 { return 0 }
	}
	if cfg.SnapshotRest == nil {
		cfg.SnapshotRest = func(int, time.Duration) time.Duration { return 0 }
	}
	if cfg.Withholds == nil {
		cfg.Withholds = func(shard.Span) bool { return false }
	}
	if cfg.Quarantine == nil {
		cfg.Quarantine = new(quarantine.Set)
	}
	if cfg.Nodes == nil {
		cfg.Nodes = func() []shard.NodeID { return nil }
	}
	if cfg.OnDatagram == nil {
		cfg.OnDatagram = func(shard.NodeID, []byte) {}
	}
	if cfg.OnForgotten == nil {
		cfg.OnForgotten = func(e *ForgottenError) { panic(e) }
	}
	if cfg.RequestsSeen == nil {
		cfg.RequestsSeen = func() uint64 { return 0 }
	}
	if cfg.NewestRevision == nil {
		cfg.NewestRevision = func() shard.Revision { return 0 }
	}
	if cfg.OnUnreachable == nil {
		cfg.OnUnreachable = func([]shard.NodeID) {}
	}
	if cfg.RoundTrip == nil {
		cfg.RoundTrip = new(retry.RoundTrip)
	}
	return cfg
}
