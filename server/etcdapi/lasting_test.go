package etcdapi

import (
	"context"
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
	others := claim{share: &share{budget: r.budget}}
	r.budget.mu.Lock()
	others.addLocked(r.budget.bytesMax + reserveBytes)
	r.budget.mu.Unlock()
	defer others.end()
	_ = established.SendMsg(echoRequest(1)) // the status tells
	if err := finalStatus(established); status.Code(err) != codes.Unavailable {
		t.Errorf("an established stream: %v", err)
	}
	for method, want := range map[string]codes.Code{
		pb.Watch_Watch_FullMethodName: codes.Unavailable, pb.Lease_LeaseKeepAlive_FullMethodName: codes.Unavailable, pb.KV_Range_FullMethodName: codes.ResourceExhausted,
	} {
		if err := finalStatus(r.ask(r.ctx, method, echoRequest(1))); status.Code(err) != want {
			t.Errorf("%s: %v, want %v", method, err, want)
		}
	}
}

func TestOnlyARevisionThatNeverFitsEndsAWatchForGood(t *testing.T) {
	l := newLedger(100)
	a := openAccount(t, l, new(share))
	meter := a.watchMeter()
	if err := meter(70); err != nil {
		t.Fatal(err)
	}
	if err := meter(40); err != errRevisionTooLarge || context.Cause(a.call) != nil {
		t.Errorf("%v", err)
	}
	if err := meter(-110); err != nil || l.bytes != 0 {
		t.Errorf("%d bytes are left: %v", l.bytes, err)
	}
}
