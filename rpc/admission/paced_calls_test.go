package admission

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

// modelLists serves lists of a first page and three paced ones, at 25 lists per second.
type modelLists struct {
	pacer      PacerID
	slot       chan struct{}
	firstPages atomic.Int64
}

func newModelLists(pacer PacerID) *modelLists {
	return &modelLists{pacer: pacer, slot: make(chan struct{}, 1)}
}

func (l *modelLists) serve(ctx context.Context, p *Place) error {
	l.firstPages.Add(1)
	for range 4 {
		if _, err := p.MoveToPacer(ctx, l.pacer, true); err != nil {
			return err
		}
		began := time.Now()
		release, err := p.connection.ReserveScanSlot(ctx, l.pacer)
		if err == nil {
			select {
			case l.slot <- struct{}{}:
				time.Sleep(10 * time.Millisecond)
				<-l.slot
			case <-ctx.Done():
			}
			release()
		}
		p.WaitedForPacer(time.Since(began))
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// flood sends 100 lists per second.
func (l *modelLists) flood(n *modelNode, over []*Connection, d time.Duration, ranges func(i int) uint64) *tally {
	counts := new(tally)
	for i := range int(100 * d.Seconds()) {
		r := Request{Cost: overload.RangeKeys, Ranges: ranges(i), ReadOnly: true}
		n.calls.Go(func() { n.send(over[i%len(over)], r, 5*time.Second, l.serve, counts) })
		time.Sleep(10 * time.Millisecond)
	}
	return counts
}

func smallRange(ctx context.Context, p *Place) error {
	release, err := p.connection.ReserveScanSlot(ctx, NoPacer)
	if err == nil {
		release()
	}
	return err
}

func TestPacedListsDelayNoOtherCalls(t *testing.T) {
	for _, pacer := range []PacerID{LargePages, LimitedPages, LargeCounts} {
		for _, connections := range []int{1, 150} {
			inModel(t, func(n *modelNode) {
				agents, others := n.connect(connections), new(tally)
				pages := newModelLists(pacer%LargeCounts + 1)
				n.calls.Go(func() { // on a connection of the lists
					time.Sleep(5 * time.Second)
					for range 50 {
						small := Request{Cost: overload.RangeKeys, Ranges: 100, ReadOnly: true}
						n.send(agents[0], small, 200*time.Millisecond, smallRange, others)
						n.call(agents[0], 250, 200*time.Millisecond, takes(time.Millisecond), others)
						small.Ranges++
						n.send(agents[0], small, 200*time.Millisecond, pages.serve, others)
						time.Sleep(200 * time.Millisecond)
					}
				})
				fiveLists := func(i int) uint64 { return uint64(i%5 + 1) }
				lists := newModelLists(pacer).flood(n, agents, 20*time.Second, fiveLists)
				congested := n.monitor.WasCongested(time.Hour)
				n.calls.Wait()
				if others.ok.Load() != 150 || others.delayed.Load() > 0 || congested {
					n.t.Errorf("pacer %d, %d connections: %v; congested: %v", pacer, connections, others, congested)
				}
				if lists.ok.Load() < 300 || lists.rejected.Load() < 500 {
					n.t.Errorf("pacer %d, %d connections: lists: %v", pacer, connections, lists)
				}
			})
		}
	}
}

func TestWindowOfAPacerIsSteady(t *testing.T) {
	inModel(t, func(n *modelNode) {
		l, agents, ranges := newModelLists(LargePages), n.connect(150), func(int) uint64 { return 1 }
		l.flood(n, agents, 10*time.Second, ranges)
		counts := l.flood(n, agents, time.Minute, ranges)
		n.calls.Wait()
		if counts.ok.Load() < 22*60 || counts.failed.Load() > 100 {
			n.t.Error(counts)
		}
	})
}

func TestRejectedListsReadNoFirstPage(t *testing.T) {
	for name, c := range map[string]struct {
		connections int
		congested   bool
		ranges      func(i int) uint64
	}{
		"one list":                     {2000, false, func(int) uint64 { return 1 }},
		"more lists than are known":    {1, false, func(i int) uint64 { return uint64(1 + i%3/2*i) }},
		"new lists of one client":      {1, false, func(i int) uint64 { return uint64(i + 1) }},
		"new lists of several clients": {1000, true, func(i int) uint64 { return uint64(i + 1) }},
	} {
		inModel(t, func(n *modelNode) {
			l, over := newModelLists(LargePages), n.connect(c.connections)
			ranges := func(i int) uint64 {
				if c.congested {
					n.monitor.NoteCongestion()
				}
				return c.ranges(i)
			}
			l.flood(n, over, 10*time.Second, ranges)
			time.Sleep(time.Second)
			l.firstPages.Store(0)
			counts := l.flood(n, over, 10*time.Second, func(i int) uint64 { return ranges(i + 1000) })
			n.calls.Wait()
			if counts.rejected.Load() < 400 || l.firstPages.Load() > 600 {
				n.t.Errorf("%s: %v, with %d first pages", name, counts, l.firstPages.Load())
			}
		})
	}
}

func TestSmallRangesBesideNewListsOfTheirConnection(t *testing.T) {
	inModel(t, func(n *modelNode) {
		c, counts := n.connect(1), new(tally)
		known := Request{Cost: overload.RangeKeys, Ranges: 1, ReadOnly: true}
		n.send(c[0], known, time.Second, smallRange, counts)
		n.calls.Go(func() {
			newModelLists(LargePages).flood(n, c, 20*time.Second, func(i int) uint64 { return uint64(i + 100) })
		})
		for i := range uint64(4) {
			time.Sleep(3 * time.Second)
			n.send(c[0], known, time.Second, smallRange, counts)
			time.Sleep(time.Second)
			search := Request{Cost: overload.RangeKeys, Ranges: i + 2, ReadOnly: true, Patient: true}
			n.send(c[0], search, time.Second, smallRange, counts)
		}
		if counts.ok.Load() != 9 || counts.delayed.Load() > 0 {
			n.t.Error(counts)
		}
	})
}

func TestCallsBesideAFloodOfLists(t *testing.T) {
	inModel(t, func(n *modelNode) {
		l, connections := newModelLists(LargePages), n.connect(151)
		n.calls.Go(func() { l.flood(n, connections[1:], 25*time.Second, func(int) uint64 { return 1 }) })
		time.Sleep(8 * time.Second)
		c, write, small := connections[0], new(tally), new(tally)
		n.send(c, Request{Cost: overload.RangeKeys, Ranges: 2}, time.Minute, func(ctx context.Context, p *Place) error {
			waited, err := p.MoveToPacer(ctx, LargePages, true)
			if waited > 0 {
				n.t.Errorf("a call that has written waited %v for the pacer's window", waited)
			}
			return err
		}, write)
		n.send(c, Request{Cost: overload.RangeKeys, Ranges: 3, ReadOnly: true}, time.Second, smallRange, small)
		if write.ok.Load() != 1 || small.ok.Load() != 1 || small.delayed.Load() > 0 {
			n.t.Errorf("a write: %v; a small range after a new list: %v", write, small)
		}

		shrunk, later := Request{Cost: overload.RangeKeys, Ranges: 2, ReadOnly: true}, new(tally)
		n.send(c, shrunk, time.Minute, smallRange, new(tally))
		n.send(c, shrunk, time.Second, smallRange, later)
		if limits := n.budget.Limits(); later.delayed.Load() > 0 || limits["calls"] != burstCost || limits["large_pages"] == 0 {
			n.t.Errorf("a list that has become small: %v; limits: %v", later, limits)
		}
	})
}
