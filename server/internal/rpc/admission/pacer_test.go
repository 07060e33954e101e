package admission

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/internal/overload"
	"github.com/kiloraft/kiloraft/shard"
)

func pacerWithOneSlot(newest func() shard.Revision) *Pacer {
	p := NewPacer(newest, nil)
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
							done, _ := p.Reserve(context.Background(), time.Now()) // fails only if the context ends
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
		if hung(); len(p.slots) != 1 {
			t.Error("the late read has freed the slot of another")
		}
		done()
	})
}

// With the full rest, each list takes 7.5 s.
func TestPacerRestsForLateListsOnlyIfCPUIsScarce(t *testing.T) {
	for _, scarcity := range []float64{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			var revision, failed atomic.Uint64
			p := pacerWithOneSlot(func() shard.Revision { return shard.Revision(revision.Add(1)) })
			p.monitor = &overload.Monitor{CPUScarcity: func() float64 { return scarcity }}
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
			agents.Wait()
			if (failed.Load() > 0) != (scarcity > 0) {
				t.Errorf("with a scarcity of %v, %d lists have timed out", scarcity, failed.Load())
			}
		})
	}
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
