package admission

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// noMoreMemory keeps a slot at its assured size.
func noMoreMemory() int { return 0 }

func TestTheSlotGrowsForOneAnswerAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free, measurements := 64<<20, 0
		c := NewBudget(8<<20).WithSlot(16<<20, func() int { measurements++; return free }).Connection(t.Context())
		first, second, small := c.NewReservation(), c.NewReservation(), c.NewReservation()
		for i := range 64 {
			if err := first.ReserveAnswer(1 << 20); err != nil || measurements != min(i/16, 1) {
				t.Fatalf("at %d MiB, after %d measurements: %v", i, measurements, err)
			}
		}
		if err := first.AwaitCopy(t.Context(), 64<<20); err != nil {
			t.Errorf("a copy of the answer: %v", err)
		}
		if err := small.ReserveAnswer(1 << 20); err != nil {
			t.Errorf("a small answer beside it: %v", err)
		}
		go func() { _ = second.AwaitSlot(t.Context()) }()
		synctest.Wait()
		if second.HasSlot() {
			t.Fatal("two answers have the slot")
		}
		free = 32 << 20 // other processes have taken the rest
		first.Close()
		synctest.Wait()
		if err := second.ReserveAnswer(32 << 20); err != nil {
			t.Errorf("the answer that has waited: %v", err)
		}
		if err := second.ReserveAnswer(1); err != ErrAnswerTooLarge {
			t.Errorf("beyond the free memory: %v", err)
		}
	})
}

func TestConnectionsGetTheSlotInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(8<<20).WithSlot(16<<20, noMoreMemory)
		closed, disconnect := context.WithCancel(t.Context())
		holder := b.Connection(closed).NewReservation()
		if err := holder.ReserveAnswer(16 << 20); err != nil || holder.ReserveAnswer(1) != ErrAnswerTooLarge {
			t.Fatalf("an answer of the slot's size: %v", err)
		}
		var order []string
		for _, name := range []string{"a", "a", "a", "b"} {
			r := b.Connection(map[string]context.Context{"a": t.Context(), "b": context.Background()}[name]).NewReservation()
			go func() {
				defer r.Close()
				if r.ReserveAnswer(5<<20) == nil || r.AwaitSlot(t.Context()) != nil {
					t.Error("an answer has not waited")
				}
				order = append(order, name)
				time.Sleep(time.Second)
			}()
			synctest.Wait()
		}
		disconnect()
		time.Sleep(time.Minute)
		if bytes, _ := b.Usage(); fmt.Sprint(order) != "[a b a a]" || bytes != 0 {
			t.Errorf("order %v, and %d bytes are left", order, bytes)
		}
	})
}

func TestAHolderIsGivenUpOnlyIfItStallsWhileOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewBudget(0).WithSlot(1, noMoreMemory).Connection(t.Context())
		holder, waiter := c.NewReservation(), c.NewReservation()
		_ = holder.AwaitSlot(t.Context())
		holder.ExpectProgress(holder.Close)
		time.Sleep(5*stallTime + time.Second)
		go func() { _ = waiter.AwaitSlot(t.Context()) }()
		for range 5 {
			holder.ExpectProgress(holder.Close)
			time.Sleep(stallTime - time.Second)
		}
		if !holder.HasSlot() {
			t.Fatal("the holder has lost the slot")
		}
		time.Sleep(2 * time.Second)
		if !waiter.HasSlot() {
			t.Error("the holder keeps the slot")
		}
	})
}

func TestListsLeaveRoomForTheRequestsOfTheirConnection(t *testing.T) {
	b := NewBudget(256 << 20)
	c := b.Connection(t.Context())
	list, put, get := c.NewReservation(), c.NewReservation(), c.NewReservation()
	for list.ReserveAnswer(1<<20) == nil {
	}
	if err := put.Reserve(14 << 20); err != nil {
		t.Errorf("a large put beside a list: %v", err)
	}
	other := b.Connection(context.Background()).NewReservation()
	for other.ReserveAnswer(1<<20) == nil {
	}
	if err := get.ReserveAnswer(smallBytes); err != nil {
		t.Errorf("a get beside the lists of two connections: %v", err)
	}
}

func TestStreamThatIsNotReadIsGivenUpWhenAnswersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, givenUp := NewBudget(16<<20).WithSlot(16<<20, noMoreMemory), false
		reservation := func() *Reservation {
			return new(b.Connection(context.WithValue(t.Context(), t, new(int))).NewReservation())
		}
		page, receiver := reservation(), &Receiver{GiveUp: func() { givenUp = true }}
		if err := page.ReserveAnswer(6 << 20); err != nil {
			t.Fatal(err)
		}
		page.MarkSending(receiver)
		receiver.BeginResponse()
		time.Sleep(unreadTime)
		for i, wantsWait := range []bool{false, true} { // the first one gets the slot
			err := reservation().ReserveAnswer(6 << 20)
			if synctest.Wait(); (err != nil) != wantsWait || givenUp != wantsWait {
				t.Errorf("answer %d: %v; the stream is given up: %v", i, err, givenUp)
			}
		}
	})
}
