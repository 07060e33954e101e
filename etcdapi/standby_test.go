package etcdapi

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/rpc/authn"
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

func TestEachClientGetsTheRefusalAfterWhichItTriesItsNextEndpoint(t *testing.T) {
	learner := rpctypes.ErrGRPCNotSupportedForLearner
	unsent := status.Error(codes.Unavailable, "there is no connection available") // clientv3's isSafeRetryMutableRPC
	cfg := nodeConfig(t)
	cfg.ReadStandby = func(context.Context) (*standbypb.Record, error) {
		return &standbypb.Record{State: standbypb.State_FOLLOWING}, nil
	}
	s := New(cfg)
	s.standby.notice(shard.ErrStandby)
	s.cfg.Identify = func(context.Context, string) (authn.Caller, error) {
		return authn.Caller{}, rpctypes.ErrGRPCInvalidAuthToken
	}
	for version, want := range map[string]error{
		"3.4": unsent, "3.5": unsent, "3.6": learner, "3.7": learner, "3.10": learner, "4.0": learner, "unknown": learner,
	} {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(rpctypes.MetadataClientAPIVersionKey, version))
		call := func(method string) error {
			_, err := s.identify(ctx, method)
			return err
		}
		for name, err := range map[string]error{
			"a put":                          call(pb.KV_Put_FullMethodName),
			"a login":                        call(pb.Auth_Authenticate_FullMethodName),
			"a read with the source's token": call(pb.KV_Range_FullMethodName),
			"a linearizable read":            s.standby.checkRequest(ctx, &pb.RangeRequest{}),
		} {
			if !errors.Is(statusOf(ctx, err), want) {
				t.Errorf("%s of version %s: %v, want %v", name, version, err, want)
			}
		}
		if err := s.standby.checkRequest(ctx, &pb.RangeRequest{Serializable: true}); err != nil {
			t.Errorf("a serializable read of version %s: %v", version, err)
		}
		for _, err := range []error{call(pb.Watch_Watch_FullMethodName), statusOf(ctx, shard.ErrStandby)} {
			if status.Code(err) != codes.Unavailable || errors.Is(err, want) {
				t.Errorf("a stream, or a call that has begun, of version %s: %v", version, err)
			}
		}
	}
}
