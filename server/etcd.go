package server

import (
	"context"
	"os"
	"sync"

	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/etcdapi"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// etcdConfig returns what the services of etcd's API need from this node.
func (s *server) etcdConfig() etcdapi.Config {
	var limits *member.Limits
	if s.cfg.Member != nil {
		limits = s.cfg.Member.Limits
	}
	return etcdapi.Config{
		Client:     client.FromRouter(s.node.Router()),
		BulkClient: sync.OnceValue(s.openWatchClient),
		Cluster:    s.identity.Cluster,
		Node:       s.identity.Node,
		Member:     etcdMember{s},
		Members:    s.newEtcdMembers(),
		Log:        s.log,
		Gate:       s.engine.Gate(),
		MetaLeader: s.node.MetaLeader,
		Stopping:   s.signals.ending,

		WatchClient: sync.OnceValue(s.openWatchClient),

		RequestedCompaction: func(ctx context.Context) (client.Revision, error) {
			cutoffs, err := await.Result(ctx, s.node.ReadCutoffs)
			return cutoffs.Requested, err
		},
		CompactionSpread: s.node.CompactionSpread,

		NewestRevision: func(ctx context.Context) (client.Revision, error) {
			return await.Result(ctx, s.node.AskNewestRevision)
		},
		PollLeader: func(ctx context.Context) error {
			_, err := await.Result(ctx, s.node.PollOracle)
			return err
		},

		KnownRevision: s.node.Store().NewestRevision,
		SpansShards:   s.spansShards,
		ShardMap:      s.node.Store(),
		Compactions:   s.node.Store(),
		LocalReader:   s.node.Store().LocalReader(),
		RoundTrip:     s.node.RoundTrip(),
		Partitioned:   s.node.Partitioned,
		QuotaBytes:    s.quotaBytes,
		Corrupt:       s.node.Arbiter().Alarms,
		NoSpace:       s.health.fullNodes,

		ElectionTimeout:  s.node.Host().ElectionTimeout,
		ProgressInterval: s.cfg.EtcdPort.ProgressInterval,
		MemberLimits:     limits,

		MemoryBytes: s.cfg.MemoryBytes,
		BytesMax:    s.cfg.CallBytesMax,
		UsableBytes: newMemoryGauge(procfs.DefaultMountPoint, os.ReadFile).usableBytes,
		OnMemory:    s.cfg.OnCallMemory,
		Identify:    s.security.gate().admit,

		Calls:         s.callers,
		Refusals:      s.node.Refusals(),
		Overload:      s.node.Overload(),
		Rates:         s.node.Rates(),
		Authenticator: s.security.authenticator,
		Policy:        standbyGuard{restoreGuard{s.node.Policy(), s.node.Catalog()}, s.node.Router()},

		MayBeStandby: &s.standby.hint,
		ReadStandby:  s.standby.read,
	}
}

// spansShards is etcdapi.Config.SpansShards. It asks the cache of the node's router.
func (s *server) spansShards(start, end []byte, n int) bool {
	span := shard.Span{Start: shard.UserKey(start), End: shard.UserSpan().End}
	if end != nil {
		span.End = shard.UserKey(end)
	}
	found := make(chan int, 1)
	return s.node.Router().ShardBoundaries(span, false, n+1, func(boundaries [][]byte) { found <- len(boundaries) }) && <-found > n
}

// openWatchClient is called when the node's clients first need one. Many nodes have no watches.
func (s *server) openWatchClient() *client.Client { return client.FromRouter(s.node.NewWatchRouter()) }

// quotaBytes is etcdapi.Config.QuotaBytes: what the store has, and what is free on its disk.
func (s *server) quotaBytes() int64 {
	capacity, available := s.engine.DiskSpace()
	if capacity == 0 {
		return member.UnlimitedBytes
	}
	return s.engine.Stats().DiskBytes + int64(available)
}
