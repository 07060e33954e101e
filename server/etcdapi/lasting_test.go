package etcdapi

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// clientv3 gives up its watches after any other code (isHaltErr).
func TestAFullBudgetRefusesLastingStreamsAsUnavailable(t *testing.T) {
	r := startCallRig(t)
	established := r.ask(r.ctx, pb.Watch_Watch_FullMethodName, echoRequest(1))
	if err := established.RecvMsg(&pb.WatchResponse{}); err != nil {
		t.Fatal(err)
	}
	r.waitForUsage("only the stream is", func(bytes int) bool { return bytes == streamCallBytes })
	exhaust(t, r.budget)
	_ = established.SendMsg(echoRequest(1)) // the status tells
	if err := finalStatus(established); status.Code(err) != codes.Unavailable {
		t.Errorf("an established stream: %v", err)
	}
	exhaust(t, r.budget)
	for method, want := range map[string]codes.Code{
		pb.Watch_Watch_FullMethodName: codes.Unavailable, pb.Lease_LeaseKeepAlive_FullMethodName: codes.Unavailable, pb.KV_Range_FullMethodName: codes.ResourceExhausted,
	} {
		if err := finalStatus(r.ask(r.ctx, method, echoRequest(1))); status.Code(err) != want {
			t.Errorf("%s: %v, want %v", method, err, want)
		}
	}
}
