package etcdapi

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestPhysicalCompactionWaitsForTheOtherNodes(t *testing.T) {
	cluster := routertest.NewCluster(1, 1, 1)
	cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
		return shard.Response{ID: q.ID}, c.Kind == shard.KindCompact
	}
	s, ctx := serviceWithKeys(t, cluster, 2, 1)
	for physical, want := range map[bool]time.Duration{false: 0, true: 20 * time.Millisecond} {
		var spread time.Duration
		s.cfg.CompactionSpread = func() time.Duration { spread = 20 * time.Millisecond; return spread }
		began := time.Now()
		_, err := s.Compact(ctx, &pb.CompactionRequest{Revision: 1, Physical: physical})
		if err != nil || spread != want || time.Since(began) < want {
			t.Errorf("physical is %t: after %v: %v", physical, time.Since(began), err)
		}
	}
}
