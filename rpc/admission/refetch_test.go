package admission

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestARefetchEvictsOnlyCallsThatAreNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewEvictingBudget(12 << 20)
		hold := func(bytes int, receiver *Receiver) *EvictableReservation {
			r := b.NewReservation(new(Connection), func(error) {}).WithReceiver(receiver)
			_ = r.Reserve(bytes)
			return r
		}
		var slow, stopped Receiver
		slow.BeginResponse()
		stopped.BeginResponse()
		time.AfterFunc(unreadTime/2, slow.NoteProgress)
		read, unread, small := hold(5<<20, &slow), hold(3<<20, &stopped), hold(1, &stopped)
		began, arrived := time.Now(), make(chan struct{})
		close(arrived)
		hold(1<<20, new(Receiver)).Refetch(t.Context(), func() (_, _ <-chan struct{}) { return arrived, nil })
		if read.err != nil || small.err != nil || unread.err != ErrUnread || time.Since(began) < unreadTime {
			t.Errorf("after %v: %v, %v, %v", time.Since(began), read.err, small.err, unread.err)
		}
	})
}

func TestIdleWatchesLeaveTheirSharesToEvents(t *testing.T) {
	b := NewEvictingBudget(40 << 20)
	idle, active := b.NewReservation(new(Connection), nil), b.NewReservation(new(Connection), nil)
	_, _ = idle.ReserveIdle(18<<20), active.ReserveIdle(10<<20)
	if !active.HasRoom(4<<20) || active.HasRoom(5<<20) || b.IsNearlyFull(10<<20) || !b.IsNearlyFull(11<<20) {
		t.Error("the shares are not those of the remaining 12 MiB")
	}
	idle.Close()
	_ = idle.ReserveIdle(-18 << 20)
	if got := b.EventBytesMax(); got != 30<<20 {
		t.Errorf("events may take %d bytes", got)
	}
}

func TestAStalledCallIsEvictedOnlyWhileAnotherWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, arrived := NewEvictingBudget(12<<20), make(chan struct{})
		close(arrived)
		fetch := func() (_, _ <-chan struct{}) { return arrived, nil }
		var stalled Receiver
		stalled.BeginResponse()
		ctx, cancel := context.WithCancelCause(t.Context())
		slow := b.NewReservation(new(Connection), cancel).WithReceiver(&stalled)
		idle := b.NewReservation(new(Connection), func(error) {}).WithReceiver(&stalled)
		_, _ = slow.Reserve(8<<20), idle.ReserveIdle(1<<20)
		go slow.Refetch(ctx, fetch)
		time.Sleep(10 * unreadTime)
		if ctx.Err() != nil {
			t.Fatal("the call was evicted, although no other one waits")
		}
		b.NewReservation(new(Connection), nil).Refetch(t.Context(), fetch)
		if context.Cause(ctx) != ErrUnread || idle.Reserve(0) != nil {
			t.Errorf("the call with events got %v, and the one without %v", context.Cause(ctx), idle.Reserve(0))
		}
	})
}
