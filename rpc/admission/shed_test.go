package admission

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

// offerUnread is offer for a flood that arrives through Shed. For its first second, the node does not keep up with
// reading it. It returns the mean time of the calls that have succeeded, from their arrival on.
func (n *modelNode) offerUnread(c *Connection, rate int, d, timeout time.Duration) (*tally, time.Duration) {
	counts, began := new(tally), time.Now()
	var took atomic.Int64
	for range int(d.Seconds() * float64(rate)) {
		arrived, unread := time.Now(), time.Duration(0)
		if arrived.Sub(began) < time.Second {
			unread = 2 * unreadMax
		}
		if c.Shed(timeout, unread) != nil {
			counts.rejected.Add(1)
		} else {
			n.calls.Go(func() {
				n.call(c, largeCost, timeout, func(ctx context.Context, p *Place) error {
					err := n.serve(ctx, p)
					if err == nil {
						took.Add(int64(time.Since(arrived)))
					}
					return err
				}, counts)
			})
		}
		time.Sleep(time.Second / time.Duration(rate))
	}
	n.calls.Wait()
	return counts, time.Duration(took.Load() / max(counts.ok.Load(), 1))
}

// The requests of such a flood have aged before they arrive, so most of their deadline is already used.
func TestAFloodThatIsNotReadInTimeGetsShortQueues(t *testing.T) {
	inModel(t, func(n *modelNode) {
		flood, light, bystander := n.connect(1), n.connect(1)[0], new(tally)
		n.offer(flood, 10*modelCapacity, 4*time.Second, 2*time.Second, n.serve)
		n.calls.Go(func() {
			for range 20 {
				n.call(light, 3, time.Second, n.serve, bystander)
			}
		})
		counts, took := n.offerUnread(flood[0], 10*modelCapacity, 20*time.Second, 2*time.Second)
		if counts.ok.Load() < 18*modelCapacity || counts.failed.Load() > 0 || took > 3*shedTarget {
			n.t.Errorf("%v, in %v each", counts, took)
		}
		if bystander.ok.Load() != 20 || bystander.delayed.Load() > 0 {
			n.t.Errorf("bystander: %v", bystander)
		}
		if err := flood[0].Shed(2*time.Second, 0); err != nil {
			n.t.Errorf("after the flood: %v", err)
		}
	})
}

func TestOnlyTheFloodIsRejectedInsteadOfJoiningABacklog(t *testing.T) {
	inModel(t, func(n *modelNode) {
		const short = 2 * time.Second
		flood := n.connect(1)
		n.offer(flood, 3*modelCapacity, 5*time.Second, short, n.serve)
		var impatient, patient, longer, other tally
		second := n.connect(1)[0]
		for range 100 {
			n.calls.Go(func() { n.call(flood[0], largeCost, short, n.serve, &impatient) })
			n.calls.Go(func() { n.send(flood[0], Request{Cost: largeCost, Patient: true}, short, n.serve, &patient) })
			n.calls.Go(func() { n.call(flood[0], largeCost, 2*short, n.serve, &longer) })
			n.calls.Go(func() { n.call(second, largeCost, short, n.serve, &other) })
		}
		synctest.Wait()
		if impatient.rejected.Load() < 50 || patient.rejected.Load()+longer.rejected.Load()+other.rejected.Load() > 0 {
			n.t.Errorf("the flood: %v; patient calls: %v; a longer deadline: %v; another connection: %v",
				&impatient, &patient, &longer, &other)
		}
	})
}

func TestAnOpenWindowBoundsABurst(t *testing.T) {
	const fitting, distant = burstCost / largeCost, 160 * time.Millisecond
	for _, calls := range []int{fitting, 4 * fitting} {
		inModel(t, func(n *modelNode) {
			c, counts := n.connect(1)[0], new(tally)
			for range calls {
				n.calls.Go(func() { n.call(c, largeCost, 2*time.Second, takes(distant), counts) })
			}
			n.calls.Wait()
			// Without congestion the limit doubles with each round trip.
			took, delayed := n.monitor.Now(), int(counts.delayed.Load())
			if int(counts.ok.Load()) != calls || took > 3*distant || delayed > calls-fitting || delayed < calls-fitting-1 {
				n.t.Errorf("%d calls: %v, after %v", calls, counts, took)
			}
		})
	}
}

func TestOnlyACallThatTookLongHasHung(t *testing.T) {
	for timeout, want := range map[time.Duration]bool{
		-2 * quickCall: false, 2 * quickCall: false, -2 * overload.SlowRequest: true, 2 * overload.SlowRequest: true,
	} {
		inModel(t, func(n *modelNode) {
			n.call(n.connect(1)[0], 1, timeout, takes(time.Hour), new(tally))
			if got := n.budget.windows[NoPacer].isCatchingUp(); got != want {
				n.t.Errorf("after a call that has given up after %v, the node catches up: %t", timeout.Abs(), got)
			}
		})
	}
}
