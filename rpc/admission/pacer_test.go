package admission

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/shard"
)

// pacerWithOneSlot returns a pacer of a cluster that is written, on a node with a scarcity of CPU.
func pacerWithOneSlot(scarcity float64) *Pacer {
	var revision atomic.Uint64
	began := time.Now()
	p := NewPacer(func() shard.Revision { return shard.Revision(revision.Add(1)) }, &overload.Monitor{
		Now: func() time.Duration { return time.Since(began) }, CPUScarcity: func() float64 { return scarcity }})
	p.slots = 1
	return p
}

func TestPacerRestsAsFarAsOthersNeedIt(t *testing.T) {
	const read, readsEach = 5 * time.Millisecond, 20
	for _, c := range []struct {
		name                           string
		readers                        int
		scarcity                       float64
		callDelay                      time.Duration
		readOnly                       bool
		busyPercentMin, busyPercentMax int
	}{
		{"one list", 1, 1, time.Second, false, 100, 100},
		{"two lists", 2, 1, time.Second, false, 100, 100},
		{"ten lists on idle CPUs", 10, 0, 0, false, 100, 100},
		{"ten lists that delay calls a little", 10, 0, harmlessDelay, false, 100, 100},
		{"ten lists that delay calls", 10, 0, time.Second, false, 10, 13},
		{"ten lists on busy CPUs", 10, 1, 0, false, 45, 65},
		{"200 lists on idle CPUs", 200, 0, 0, false, 100, 100},
		{"200 lists on busy CPUs", 200, 1, 0, false, 10, 13},
		{"200 lists on busy CPUs without writes", 200, 1, 0, true, 100, 100},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, began := pacerWithOneSlot(c.scarcity), time.Now()
				if c.readOnly {
					p.newest = func() shard.Revision { return 0 }
				}
				var readers sync.WaitGroup
				for range c.readers {
					readers.Go(func() {
						for range readsEach {
							done, _ := p.Reserve(context.Background(), time.Now()) // fails only if the context ends
							time.Sleep(read)
							p.monitor.NoteCall(c.callDelay)
							done()
						}
					})
				}
				readers.Wait()
				busy := int(100 * time.Duration(c.readers*readsEach) * read / time.Since(began))
				if busy < c.busyPercentMin || busy > c.busyPercentMax {
					t.Errorf("reads took %d%% of the time, want %d to %d", busy, c.busyPercentMin, c.busyPercentMax)
				}
			})
		})
	}
}

func TestPacerPassesAReadThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := pacerWithOneSlot(0), time.Now()
		hung, _ := p.Reserve(t.Context(), time.Now())
		brief, cancel := context.WithTimeout(t.Context(), pacerSlotTime/2)
		defer cancel()
		if _, err := p.Reserve(brief, time.Now()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a caller that gives up: %v", err)
		}
		done, err := p.Reserve(t.Context(), time.Now())
		if waited := time.Since(began); err != nil || waited != pacerSlotTime {
			t.Fatalf("the next read has waited %v: %v", waited, err)
		}
		if hung(); p.taken != 1 {
			t.Error("the late read has freed the slot of another")
		}
		done()
	})
}

// With the full rest, each list takes 7.5 s.
func TestPacerLetsNoListFailThatItCouldServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failed atomic.Uint64
		p := pacerWithOneSlot(1)
		var agents sync.WaitGroup
		for range 150 {
			agents.Go(func() {
				for range 5 {
					if err := listFivePages(t.Context(), p); err != nil {
						failed.Add(1)
					}
				}
			})
		}
		if agents.Wait(); failed.Load() > 0 {
			t.Errorf("%d lists have timed out", failed.Load())
		}
	})
}

func TestPacerFinishesListsOneAfterTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := pacerWithOneSlot(0), time.Now()
		var firstHalf atomic.Int64
		var agents sync.WaitGroup
		for range 100 {
			agents.Go(func() {
				if listFivePages(t.Context(), p) == nil && time.Since(began) < 300*time.Millisecond {
					firstHalf.Add(1)
				}
			})
			time.Sleep(time.Microsecond)
		}
		if agents.Wait(); firstHalf.Load() < 40 {
			t.Errorf("%d of 100 lists have ended when 60%% of the pages were read", firstHalf.Load())
		}
	})
}

func TestPacerServesAShortListBesideOlderLongOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := pacerWithOneSlot(0), time.Now()
		var long sync.WaitGroup
		for range 4 {
			long.Go(func() {
				for range 1000 {
					done, _ := p.Reserve(t.Context(), began)
					time.Sleep(time.Millisecond)
					done()
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		if err := listFivePages(t.Context(), p); err != nil || time.Since(began) > 200*time.Millisecond {
			t.Errorf("the short list has ended after %v: %v", time.Since(began), err)
		}
		long.Wait()
	})
}

func listFivePages(ctx context.Context, p *Pacer) error {
	calledAt := time.Now()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for range 5 {
		done, err := p.Reserve(ctx, calledAt)
		if err != nil {
			return err
		}
		time.Sleep(time.Millisecond)
		done()
	}
	return nil
}
