package raftgrouptest

import (
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

// Complete returns cfg with a stand-in for each missing part of the node around a host. The stand-ins describe an idle
// node whose shards are small, whose spans are free and whose peers are near. Lost writes cause a panic.
//
// The caller sets Node, Env, Engine, Transport and NewMachine. Unless it also sets Nodes, no node supports another one,
// so there are no leases and no group sleeps.
func Complete(cfg raftgroup.Config) raftgroup.Config {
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
		cfg.OnForgotten = func(e *raftgroup.ForgottenError) { panic(e) }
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
