package admission

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

const (
	// A modelNode serves modelCapacity calls of largeCost per second.
	modelCapacity = 100
	largeCost     = 100
)

// modelNode is a window in front of a shard that serves in the order of arrival, and skips abandoned requests.
type modelNode struct {
	t       *testing.T
	monitor overload.Monitor
	budget  *Budget
	shard   chan struct{} // has an element while it serves
	calls   sync.WaitGroup
}

func inModel(t *testing.T, test func(n *modelNode)) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		n := &modelNode{t: t, shard: make(chan struct{}, 1)}
		n.monitor.Now = func() time.Duration { return time.Since(began) }
		n.budget = NewBudget(256<<20).WithWindow(&n.monitor, nil)
		test(n)
		n.calls.Wait()
		time.Sleep(5 * time.Second)
		burst := n.offer(n.connect(1), 5000, 100*time.Millisecond, time.Second, takes(300*time.Millisecond))
		n.calls.Wait()
		if burst.delayed.Load() > 0 || n.monitor.Overloaded() > 0 {
			t.Errorf("the window has not opened again: %v", burst)
		}
	})
}

func (n *modelNode) connect(count int) (connections []*Connection) {
	for i := range count {
		connections = append(connections, n.budget.Connection(context.WithValue(n.t.Context(), n, i)))
	}
	return connections
}

type modelHandler func(ctx context.Context, p *Place) error

func (n *modelNode) serve(ctx context.Context, p *Place) error {
	began := time.Now()
	select {
	case n.shard <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if time.Since(began) >= overload.LongWait {
		n.monitor.NoteCongestion()
	}
	time.Sleep(time.Duration(p.ticket.Cost) * time.Second / modelCapacity / largeCost)
	<-n.shard
	return takes(20*time.Millisecond)(ctx, p)
}

func takes(d time.Duration) modelHandler {
	return func(ctx context.Context, _ *Place) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return ctx.Err()
	}
}

type tally struct{ ok, rejected, failed, delayed atomic.Int64 }

func (c *tally) String() string {
	return fmt.Sprintf("%d ok, %d rejected, %d failed, %d delayed",
		c.ok.Load(), c.rejected.Load(), c.failed.Load(), c.delayed.Load())
}

// call makes one call. A negative timeout is one that the node does not know, as with JSON.
func (n *modelNode) call(c *Connection, cost int, timeout time.Duration, handle modelHandler, counts *tally) {
	n.send(c, Request{Cost: cost}, timeout, handle, counts)
}

// send is call for any request.
func (n *modelNode) send(c *Connection, r Request, timeout time.Duration, handle modelHandler, counts *tally) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if timeout < 0 {
		defer time.AfterFunc(-timeout, cancel).Stop()
	} else {
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	var p Place
	waited, err := p.Enter(ctx, c, r)
	if err == nil {
		err = handle(ctx, &p)
	}
	p.Leave(ctx, err)
	if waited > 0 {
		counts.delayed.Add(1)
	}
	switch err {
	case nil:
		counts.ok.Add(1)
	case ErrOverloaded:
		counts.rejected.Add(1)
	default:
		counts.failed.Add(1)
	}
}

// offer begins large calls at a rate for some time.
func (n *modelNode) offer(over []*Connection, rate int, d, timeout time.Duration, handle modelHandler) *tally {
	counts := new(tally)
	for i := range int(d.Seconds() * float64(rate)) {
		n.calls.Go(func() { n.call(over[i%len(over)], largeCost, timeout, handle, counts) })
		time.Sleep(time.Second / time.Duration(rate))
	}
	return counts
}

func TestWindowKeepsThroughputAndBystanders(t *testing.T) {
	for _, c := range []struct {
		times, connections int
		timeout            time.Duration
	}{
		{2, 1, 2 * time.Second}, {2, 1000, 2 * time.Second}, {10, 1, 2 * time.Second}, {10, 1000, 2 * time.Second},
		{3, 1, 500 * time.Millisecond}, {3, 1000, -2 * time.Second},
	} {
		inModel(t, func(n *modelNode) {
			flood, light, bystander := n.connect(c.connections), n.connect(1)[0], new(tally)
			n.offer(flood, c.times*modelCapacity, 5*time.Second, c.timeout, n.serve)
			n.calls.Go(func() {
				for range 10 {
					n.call(light, 3, time.Second, n.serve, bystander)
				}
			})
			during := n.offer(flood, c.times*modelCapacity, 8*time.Second, c.timeout, n.serve)
			reported := n.monitor.Overloaded()
			n.offer(flood, modelCapacity/10, 4*time.Second, c.timeout, n.serve)
			after := n.offer(flood, modelCapacity/10, time.Second, 50*time.Millisecond, n.serve)
			n.calls.Wait()
			if during.ok.Load() < 7*modelCapacity || bystander.ok.Load() != 10 || after.ok.Load() != 10 || reported == 0 {
				n.t.Errorf("%v: flood: %v; bystander: %v; afterwards: %v; %v", c, during, bystander, after, reported)
			}
			if bystander.delayed.Load() > 0 {
				n.t.Errorf("%v: bystander: %v", c, bystander)
			}
			if c.timeout > 0 && during.failed.Load() > during.rejected.Load()/10 {
				n.t.Errorf("%v: callers do not learn that their calls had no effect: %v", c, during)
			}
		})
	}
}

func TestPatientCallsWait(t *testing.T) {
	inModel(t, func(n *modelNode) {
		counts := n.offer(n.connect(1), 5*modelCapacity, 4*time.Second, 30*time.Second, n.serve)
		n.calls.Wait()
		if counts.ok.Load() != 20*modelCapacity || counts.delayed.Load() == 0 || n.monitor.Now() > 21*time.Second {
			n.t.Errorf("%v, after %v", counts, n.monitor.Now())
		}
	})
}

func TestSlowCallsAloneDelayNothing(t *testing.T) {
	inModel(t, func(n *modelNode) {
		congested := func(handle modelHandler) modelHandler {
			return func(ctx context.Context, p *Place) error {
				defer n.monitor.NoteCongestion()
				return handle(ctx, p)
			}
		}
		for name, handle := range map[string]modelHandler{
			"a failover or a slow disk": takes(3 * time.Second),
			"no quorum, on a busy node": congested(takes(time.Hour)),
			"large lists, on a busy node": congested(func(ctx context.Context, p *Place) error {
				p.WaitedForPacer(time.Second)
				return takes(1500*time.Millisecond)(ctx, p)
			}),
			"scans behind others that hang": hangingScan,
		} {
			counts := n.offer(n.connect(1), 50, 10*time.Second, 5*time.Second, handle)
			n.calls.Wait()
			if counts.delayed.Load() > 0 {
				n.t.Errorf("%s: %v", name, counts)
			}
			time.Sleep(5 * time.Second)
		}
	})
}

func TestScansThatHangUntilAShortDeadlineDelayNothing(t *testing.T) {
	inModel(t, func(n *modelNode) {
		counts := n.offer(n.connect(1), 200, 5*time.Second, 800*time.Millisecond, hangingScan)
		if counts.delayed.Load() > 0 {
			n.t.Error(counts)
		}
	})
}

func hangingScan(ctx context.Context, p *Place) error {
	began := time.Now()
	release, err := p.connection.ReserveScanSlot(ctx, NoPacer)
	p.WaitedForSlot(time.Since(began))
	if err != nil {
		return err
	}
	defer release()
	return takes(time.Hour)(ctx, p)
}

func TestHangingCallsDoNotCloseTheWindow(t *testing.T) {
	inModel(t, func(n *modelNode) {
		c := n.connect(1)
		n.offer(c, 2*modelCapacity, 5*time.Second, 2*time.Second, n.serve)
		n.offer(c, modelCapacity, 7*time.Second, time.Minute, takes(time.Hour))
		counts := n.offer(c, 10, time.Second, time.Second, n.serve)
		n.calls.Wait()
		if counts.delayed.Load() > 0 {
			n.t.Error(counts)
		}
	})
}

// The slots keep the backlog away from the shard, which therefore reports no congestion.
func TestWaitsForScanSlotsLimitTheWindow(t *testing.T) {
	inModel(t, func(n *modelNode) {
		const page = scanSlots * time.Second / modelCapacity / 4
		list := func(ctx context.Context, p *Place) error {
			for range 4 {
				began := time.Now()
				release, err := p.connection.ReserveScanSlot(ctx, NoPacer)
				p.WaitedForSlot(time.Since(began))
				if err != nil {
					return err
				}
				time.Sleep(page)
				release()
			}
			return ctx.Err()
		}
		counts := n.offer(n.connect(1), 3*modelCapacity, 20*time.Second, 2*time.Second, list)
		if counts.ok.Load() < 15*modelCapacity {
			n.t.Error(counts)
		}
	})
}

func TestWaitingCallsLeaveMemoryToOthers(t *testing.T) {
	inModel(t, func(n *modelNode) {
		c := n.connect(1000)
		n.offer(c, 3*modelCapacity, 3*time.Second, time.Minute, n.serve)
		for _, other := range c[1:800] {
			memory := other.NewReservation()
			defer memory.Close()
			if err := memory.Reserve(256 << 10); err != nil {
				n.t.Fatal(err)
			}
		}
		var large, small tally
		n.call(c[0], largeCost, time.Minute, n.serve, &large)
		for range lightWaiters {
			n.calls.Go(func() { n.call(c[0], lightCost-1, time.Minute, n.serve, &small) })
		}
		n.calls.Wait()
		if large.rejected.Load() != 1 || large.delayed.Load() != 0 || small.ok.Load() != lightWaiters {
			n.t.Errorf("large: %v; small: %v", &large, &small)
		}
	})
}

func TestOnlyFloodingConnectionsShedCalls(t *testing.T) {
	inModel(t, func(n *modelNode) {
		const short, long, behind = 2 * time.Second, 5 * time.Second, time.Second
		flood, other := n.connect(1), n.connect(1)[0]
		check := func(name string, c *Connection, timeout, unread time.Duration, want bool) {
			if err := c.Shed(timeout, unread); (err != nil) != want || (want && !n.budget.MayShed()) {
				n.t.Errorf("%s: %v", name, err)
			}
		}
		check("a busy connection", flood[0], short, behind, false)
		n.offer(flood, 3*modelCapacity, 5*time.Second, short, n.serve)
		check("a call beside a flood of large ones", flood[0], short, 0, false)
		check("a flood that is not read in time", flood[0], short, behind, true)
		check("its patient call", flood[0], long, behind, false)
		check("another connection", other, short, behind, false)
		check("a flood that was not read in time", flood[0], short, 0, true)
		for range 5000 {
			n.calls.Go(func() { n.call(flood[0], 1, short, n.serve, new(tally)) })
		}
		synctest.Wait()
		check("a flood of small calls", flood[0], short, 0, true)
		n.calls.Wait()
		check("after the flood", flood[0], short, 0, false)
		time.Sleep(shedTime)
		check("a busy connection after the flood", flood[0], short, behind, false)
	})
}

func TestLongRunQueueLimitsTheWindow(t *testing.T) {
	for name, c := range map[string]struct {
		runQueue, call time.Duration
		samples        int64
		want           bool
	}{
		"no call completes": {time.Second, time.Hour, 1000, true},
		"calls are slow":    {longRunQueue, time.Second, 1000, true},
		"calls are fast":    {longRunQueue, 100 * time.Millisecond, 1000, false},
		"one pause":         {time.Second, time.Hour, 1, false},
	} {
		inModel(t, func(n *modelNode) {
			var samples atomic.Int64
			n.budget.windows[NoPacer].runQueue.measure = func() time.Duration {
				taken := samples.Add(1)
				if taken > c.samples {
					return 0
				}
				return c.runQueue
			}
			counts := n.offer(n.connect(1), 100, 3*time.Second, 2*time.Second, takes(c.call))
			n.calls.Wait()
			samples.Store(c.samples)
			if (counts.delayed.Load() > 0) != c.want {
				n.t.Errorf("%s: %v", name, counts)
			}
		})
	}
}

func TestFailoverCausesNoRejections(t *testing.T) {
	inModel(t, func(n *modelNode) {
		n.shard <- struct{}{}
		time.AfterFunc(3*time.Second, func() { <-n.shard })
		counts := n.offer(n.connect(1), modelCapacity*8/10, 20*time.Second, 2*time.Second, n.serve)
		n.calls.Wait()
		if counts.rejected.Load() > 0 || counts.delayed.Load() == 0 {
			n.t.Error(counts)
		}
	})
}

// Each client reads a list of its own size on a connection of its own, and keeps what it could reserve.
func TestBurstOfListsLeavesMemoryForSmallCalls(t *testing.T) {
	const callBytes = 16 << 10
	for _, listBytes := range []int{100 << 10, 500 << 10, 5 << 20} {
		for _, clients := range []int{1000, 10000} {
			inModel(t, func(n *modelNode) {
				connections, rejected := n.connect(clients+1), 0
				for _, c := range connections[1:] {
					memory, p := c.NewReservation(), Place{}
					defer memory.Close()
					err := memory.Reserve(callBytes)
					if err == nil {
						_, err = p.Enter(n.t.Context(), c, Request{Cost: 33, Ranges: 1, ReadOnly: true})
					}
					if p.Leave(n.t.Context(), nil); err != nil {
						memory.Close()
						rejected++
					} else {
						_ = memory.ReserveAnswer(listBytes) // or else it waits for the slot
					}
				}
				for range 400 {
					small := n.budget.Connection(context.WithValue(n.t.Context(), n, new(int))).NewReservation()
					defer small.Close()
					if small.Reserve(callBytes) != nil || small.ReserveAnswer(10<<10) != nil {
						n.t.Fatalf("a small call is refused beside %d lists of %d bytes", clients, listBytes)
					}
				}
				if clients == 1000 && rejected > 0 {
					n.t.Errorf("%d of 1,000 lists of %d bytes are rejected", rejected, listBytes)
				}
			})
		}
	}
}
