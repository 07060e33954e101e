package etcdapi

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/internal/standby/standbypb"
	"github.com/kiloraft/kiloraft/shard"
)

func TestOnlyACallThatHasNotBegunGetsTheLearnersError(t *testing.T) {
	ctx, learner := t.Context(), rpctypes.ErrGRPCNotSupportedForLearner
	g := standbyGate{hint: new(atomic.Bool), read: func(context.Context) (*standbypb.Record, error) {
		return &standbypb.Record{State: standbypb.State_FOLLOWING}, nil
	}}
	g.notice(shard.ErrStandby)
	if err := g.checkMethod(ctx, pb.KV_Put_FullMethodName); !errors.Is(err, learner) {
		t.Errorf("a put: %v", err)
	}
	for name, err := range map[string]error{
		"a watch":               g.checkMethod(ctx, pb.Watch_Watch_FullMethodName),
		"renewals":              g.checkMethod(ctx, pb.Lease_LeaseKeepAlive_FullMethodName),
		"a call that has begun": statusOf(ctx, shard.ErrStandby),
	} {
		if status.Code(err) != codes.Unavailable || errors.Is(err, learner) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
