package admission

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func pacerWithOneSlot(newest func() shard.Revision) *Pacer {
	p := NewPacer(newest)
	p.slots = make(chan struct{}, 1)
	return p
}

func TestPacerRestsOnlyForWritesUnderManyReads(t *testing.T) {
	const read, readsEach = 5 * time.Millisecond, 20
	for _, c := range []struct {
		name                           string
		readers                        int
		written                        bool
		busyPercentMin, busyPercentMax int
	}{
		{"one list", 1, true, 100, 100},
		{"two lists", 2, true, 100, 100},
		{"ten lists, no writes", 10, false, 100, 100},
		{"ten lists", 10, true, 10, 12},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var revision atomic.Uint64
				p, began := pacerWithOneSlot(func() shard.Revision { return shard.Revision(revision.Load()) }), time.Now()
				var readers sync.WaitGroup
				for range c.readers {
					readers.Go(func() {
						for range readsEach {
							done, _ := p.Reserve(context.Background()) // fails only if the context ends
							if time.Sleep(read); c.written {
								revision.Add(1)
							}
							done()
						}
					})
				}
				readers.Wait()
				if busy := int(100 * time.Duration(c.readers*readsEach) * read / time.Since(began)); busy < c.busyPercentMin || busy > c.busyPercentMax {
					t.Errorf("reads took %d%% of the time, want %d to %d", busy, c.busyPercentMin, c.busyPercentMax)
				}
			})
		})
	}
}

func TestPacerPassesAReadThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := pacerWithOneSlot(nil), time.Now()
		hung, _ := p.Reserve(t.Context())
		brief, cancel := context.WithTimeout(t.Context(), pacerSlotTime/2)
		defer cancel()
		if _, err := p.Reserve(brief); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a caller that gives up: %v", err)
		}
		done, err := p.Reserve(t.Context())
		if waited := time.Since(began); err != nil || waited != pacerSlotTime {
			t.Fatalf("the next read has waited %v: %v", waited, err)
		}
		if hung(); len(p.slots) != 1 {
			t.Error("the late read has freed the slot of another")
		}
		done()
	})
}
