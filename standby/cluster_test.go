package standby

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// unfinalized reaches a cluster that reports a version below the oldest.
type unfinalized struct{ grpc.ClientConnInterface }

func (u unfinalized) Invoke(ctx context.Context, method string, q, r any, options ...grpc.CallOption) error {
	err := u.ClientConnInterface.Invoke(ctx, method, q, r, options...)
	if s, ok := r.(*pb.Status); ok {
		s.ClusterVersion = uint32(clusterversion.Oldest - 1)
	}
	return err
}

func TestRefusesAStandbyOrSourceBelowTheOldestVersion(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	old := func(s *site) *Cluster { return NewCluster(s.name, unfinalized{s.conn}, s.keys, s.dialed, func() {}) }
	b.refuses(Run(b.ctx, b.from(old(a))), a.name+": a standby needs cluster version 14")
	cfg := b.from(a)
	cfg.Standby = old(b)
	b.refuses(Run(b.ctx, cfg), b.name+": a standby needs cluster version 14")
}
