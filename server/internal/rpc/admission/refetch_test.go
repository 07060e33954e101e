package admission

import (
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
