package history

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// runCopying is run, while the nodes copy each other's figures.
func (c *cluster) runCopying(t *testing.T, d time.Duration, load func(*traffic.Meter)) {
	for range d / CopyInterval {
		c.run(CopyInterval, load)
		for address := range c.nodes {
			c.services[address].Copy(t.Context())
		}
	}
}

func (c *cluster) kill(id int) {
	delete(c.nodes, fmt.Sprint(id))
	c.failures[fmt.Sprint(id)] = errors.New("refused")
}

// expectWrites checks that each step of all windows has the wanted writes, or else says that it is incomplete. It
// returns the incomplete seconds of the finest window.
func (c *cluster) expectWrites(t *testing.T, want func(at time.Duration) float32) (incomplete int) {
	t.Helper()
	for _, window := range []uint32{0, 3600, 900, 300} {
		r, err := c.History(t.Context(), &pb.HistoryRequest{Seconds: window})
		if err != nil {
			t.Fatal(err)
		}
		incomplete = 0
		step := time.Duration(r.Timeline.StepSeconds) * time.Second
		for i, writes := range r.Cluster.WritesPerSecond {
			start := seconds(r.Timeline.StartUnix-1e9) + time.Duration(i)*step
			switch {
			case r.Timeline.MissingNodes[i] > 0:
				incomplete += int(r.Timeline.StepSeconds)
			case start < 0, want(start) != want(start+step-1):
			case writes != want(start):
				t.Fatalf("%d s: %v writes at %v, want %v", window, writes, start, want(start))
			}
		}
		if incomplete > 150 {
			t.Fatalf("%d s: %d s are incomplete: %v", window, incomplete, r.Timeline.Nodes)
		}
	}
	return incomplete
}

func TestThePastOutlastsItsNodes(t *testing.T) {
	always := func(time.Duration) float32 { return 15 }
	c := newCluster(3)
	c.runCopying(t, 20*time.Minute, steady) // nobody looks
	c.kill(3)
	c.runCopying(t, 20*time.Second, steady)
	if got := c.expectWrites(t, always); got != 20 {
		t.Errorf("%d s are incomplete, want the 20 since the death", got)
	}
	c.start(3, true)
	for _, id := range []int{2, 1} { // no process of the first 20 minutes is left
		c.runCopying(t, 20*time.Second, steady)
		c.start(id, true)
	}
	c.runCopying(t, 20*time.Second, steady)
	if got := c.expectWrites(t, always); got < 20 || got > 20+3*8 {
		t.Errorf("%d s are incomplete, want 20, and at most 8 for each restart", got)
	}
}

func TestANodeThatWasCutOffFillsItsHole(t *testing.T) {
	c := newCluster(3)
	c.runCopying(t, time.Minute, steady)
	c.failures["3"] = errors.New("cut off")
	c.runCopying(t, 10*time.Minute, steady)
	delete(c.failures, "3")
	if got := c.expectWrites(t, func(time.Duration) float32 { return 15 }); got != 0 {
		t.Errorf("%d s are incomplete", got)
	}
}

func TestANodeCountsFromItsJoinToItsRemoval(t *testing.T) {
	c := newCluster(2)
	c.runCopying(t, 2*time.Minute, steady)
	c.start(3, false)
	c.runCopying(t, time.Minute, steady)
	c.kill(3)
	delete(c.addresses, 3)
	c.runCopying(t, time.Minute, steady)
	c.start(1, true) // it has never seen node 3
	c.runCopying(t, 20*time.Second, steady)
	got := c.expectWrites(t, func(at time.Duration) float32 {
		if at >= 2*time.Minute && at < 3*time.Minute {
			return 15
		}
		return 10
	})
	if got > 10+8 {
		t.Errorf("%d s are incomplete, want at most 10 for the removal and 8 for the restart", got)
	}
}

func TestCopiesAreBounded(t *testing.T) {
	cputest.Long(t)
	c := newCluster(3)
	c.runCopying(t, time.Minute, steady)
	c.kill(3)
	delete(c.addresses, 3)
	c.runCopying(t, 70*time.Minute, steady)
	for id, n := range c.copies.byNode {
		distinct := slices.Compact(n.filled(0, n.end))
		if id == shard.NodeID(3) || len(n.cells) > oldCells+stepsMax || len(distinct) > 2*stepsMax {
			t.Errorf("node %d has %d cells with %d steps", id, len(n.cells), len(distinct))
		}
	}
}
