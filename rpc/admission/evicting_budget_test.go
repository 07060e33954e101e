package admission

import (
	"context"
	"math"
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

// fill admits watches of 1,000 bytes until one is refused, and returns their number.
func fill(r *EvictableReservation) (watches int) {
	return admitUpTo(r, r.AdmitIdle, math.MaxInt)
}

func TestAFullBudgetRefusesNewWatchesAndHasRoomForEvents(t *testing.T) {
	for _, watches := range []int{9000, 90_000} {
		b, connection := NewEvictingBudget(watches*1000), new(Connection)
		greedy, other := b.NewReservation(connection, nil), b.NewReservation(new(Connection), nil)
		first, second, third := fill(greedy), fill(b.NewReservation(connection, nil)), fill(other)
		if first != watches/9*8 || second != 0 || third < watches/11 {
			t.Errorf("of %d watches a connection gets %d and %d, and another %d", watches, first, second, third)
		}
		if err := other.Reserve(watches * 250); err != nil || greedy.Err() != nil {
			t.Errorf("events end the streams with %v and %v", err, greedy.Err())
		}
		greedy.Close()
		other.Close()
		if b.bytes != 0 || b.idleBytes != 0 || len(b.idleBytesOf) != 0 {
			t.Errorf("%d bytes, %d idle ones and %d connections are left", b.bytes, b.idleBytes, len(b.idleBytesOf))
		}
	}
}

func TestEachKindOfMemoryEvictsItsOwnHolder(t *testing.T) {
	b := NewEvictingBudget(8_000_000)
	open := func() *EvictableReservation { return b.NewReservation(new(Connection), func(error) {}) }
	idle, unread, read := open(), open(), open()
	fill(idle)
	_, _ = unread.Reserve(2_000_000), read.Reserve(1)
	if idle.Err() != nil || unread.Err() == nil || read.Err() != nil {
		t.Errorf("after too many events: %v, %v, %v", idle.Err(), unread.Err(), read.Err())
	}
	if err := idle.ReserveIdle(9_000_000 - idle.Bytes()); err != nil {
		t.Errorf("admitted watches cannot grow: %v", err)
	}
	if err := read.ReserveIdle(1); err != nil || idle.Err() == nil {
		t.Errorf("after too much growth: %v, %v", idle.Err(), err)
	}
}
