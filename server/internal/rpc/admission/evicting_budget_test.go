package admission

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestTheLargestCallOfTheLargestConnectionIsEvicted(t *testing.T) {
	b, greedy := NewEvictingBudget(100), new(Connection)
	largeCall, cancel := context.WithCancelCause(t.Context())
	other, small, medium := b.NewReservation(new(Connection), func(error) {}), b.NewReservation(greedy, func(error) {}), b.NewReservation(greedy, func(error) {})
	large := b.NewReservation(greedy, cancel)
	large.SetResumable()
	for _, step := range []struct {
		memory *EvictableReservation
		bytes  int
		want   error
	}{
		{small, 20, nil}, {medium, 21, nil}, {large, 22, nil}, {other, 37, nil}, {large, 0, nil},
		{other, 1, nil}, {large, -22, ErrUnread}, {medium, 0, nil},
		{small, 22, rpctypes.ErrGRPCRequestTooManyRequests},
	} {
		if err := step.memory.Reserve(step.bytes); err != step.want {
			t.Fatalf("reserving %d bytes: %v, want %v", step.bytes, err, step.want)
		}
	}
	<-largeCall.Done()
	for _, r := range []*EvictableReservation{other, small, medium, large} {
		r.Close()
	}
	if cause := context.Cause(largeCall); cause != ErrUnread || b.bytes != 0 || len(b.reservations) != 0 {
		t.Errorf("the call ends with %v; %d bytes and %d reservations are left", cause, b.bytes, len(b.reservations))
	}
}

func TestOnlyARevisionThatNeverFitsEndsAWatchForGood(t *testing.T) {
	b := NewEvictingBudget(100)
	call, cancel := context.WithCancelCause(t.Context())
	meter := b.NewReservation(new(Connection), cancel).WatchMeter()
	if err := meter(70); err != nil {
		t.Fatal(err)
	}
	if err := meter(40); err != ErrRevisionTooLarge || context.Cause(call) != nil {
		t.Errorf("%v", err)
	}
	if err := meter(-110); err != nil || b.bytes != 0 {
		t.Errorf("%d bytes are left: %v", b.bytes, err)
	}
}
