package admission

import (
	"context"
	"testing"
	"time"
)

// congested is a handler that takes some time on a node with evidence of congestion.
func (n *modelNode) congested(d time.Duration) modelHandler {
	return func(ctx context.Context, p *Place) error {
		defer n.monitor.NoteCongestion()
		return takes(d)(ctx, p)
	}
}

func TestSlowSyncsDoNotShrinkTheWindow(t *testing.T) {
	for _, timeout := range []time.Duration{2 * time.Second, 5 * time.Second} {
		inModel(t, func(n *modelNode) {
			n.monitor.SetSyncTime(250 * time.Millisecond)
			counts := n.offer(n.connect(1), 100, 10*time.Second, timeout, n.congested(1100*time.Millisecond))
			n.calls.Wait()
			if counts.ok.Load() != 1000 || counts.delayed.Load() > 0 {
				n.t.Errorf("%v: %v", timeout, counts)
			}
		})
	}
}

func TestWindowFollowsTheMostImpatientCaller(t *testing.T) {
	for name, c := range map[string]struct {
		bystander time.Duration
		delays    bool
	}{"patient": {time.Minute, false}, "impatient": {2 * time.Second, true}, "unknown": {-time.Minute, true}} {
		inModel(t, func(n *modelNode) {
			n.budget.windows[NoPacer].runQueue.measure = func() time.Duration { return 200 * time.Millisecond }
			connections, slow := n.connect(2), n.congested(1500*time.Millisecond)
			n.call(connections[1], 1, c.bystander, takes(0), new(tally))
			during := n.offer(connections[:1], 50, 4*time.Second, 10*time.Second, slow)
			n.calls.Wait()
			time.Sleep(timeoutMemory)
			after := n.offer(connections[:1], 50, 4*time.Second, 10*time.Second, slow)
			n.calls.Wait()
			n.budget.windows[NoPacer].runQueue.measure = measureRunQueue
			if (during.delayed.Load() > 0) != c.delays || after.delayed.Load() > 0 {
				n.t.Errorf("beside a caller that is %s: %v; later: %v", name, during, after)
			}
		})
	}
}

func TestPatientCallIsNotRejected(t *testing.T) {
	inModel(t, func(n *modelNode) {
		c, patient, other := n.connect(1), new(tally), new(tally)
		n.offer(c, 5*modelCapacity, 3*time.Second, time.Minute, n.serve)
		n.calls.Go(func() { n.call(c[0], largeCost, time.Second, n.serve, other) })
		n.send(c[0], Request{Cost: largeCost, Patient: true}, time.Second, n.serve, patient)
		if patient.rejected.Load() > 0 || other.rejected.Load() != 1 {
			n.t.Errorf("the patient call: %v; another: %v", patient, other)
		}
	})
}

func TestLimitsCanBeTurnedOffUnderLoad(t *testing.T) {
	inModel(t, func(n *modelNode) {
		c := n.connect(1)
		flood := func() *tally { return n.offer(c, 3*modelCapacity, 5*time.Second, 2*time.Second, n.serve) }
		before := flood()
		limit := n.budget.Limits()["calls"]
		n.monitor.Unlimited.Store(true)
		if n.budget.MayShed() || n.budget.Limits()["calls"] != 0 {
			n.t.Errorf("calls are still shed, or limited to %v", n.budget.Limits())
		}
		during := flood()
		n.calls.Wait()
		n.monitor.Unlimited.Store(false)
		after := flood()
		n.calls.Wait()
		if limit == 0 || before.rejected.Load() == 0 || during.delayed.Load() > 0 || after.rejected.Load() == 0 {
			n.t.Errorf("with a limit of %v: %v; off: %v; on again: %v", limit, before, during, after)
		}
	})
}
