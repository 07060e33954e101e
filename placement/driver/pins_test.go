package driver

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

var pinSeedsFlag = flag.Uint64("pins.seeds", 4, "seeds of TestPinsBind, from -zones.start on")

// pinnedCluster is a zonedCluster with pins by locality. Its leaders accept any learner, so it shows that the driver
// asks for none that a real leader would refuse.
type pinnedCluster struct {
	*zonedCluster
	pins      *pins.Set
	changedAt time.Duration // a pin or the locality of a node
}

// TestPinsBind runs the driver through random events, which overlap. No learner is added outside a pinned locality. At
// rest, a shard whose locality has enough nodes has all its voters there.
func TestPinsBind(t *testing.T) {
	for seed := *zoneStartFlag; seed < *zoneStartFlag+*pinSeedsFlag; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &pinnedCluster{zonedCluster: newZonedCluster(t, seed)}
			for _, s := range w.shards {
				s.onChange = nil // a pin may cost a zone
			}
			w.setShardCounter()
			w.onAdd = w.checkAdd
			w.env.Advance(10 * time.Millisecond << w.random.IntN(12))
			for range 3 {
				w.pinRandomly()
				for range 1 + w.random.IntN(8) {
					w.randomPinEvent()
					w.env.Advance(10 * time.Millisecond << w.random.IntN(12))
				}
				w.settlePins()
			}
		})
	}
}

// pinRandomly pins one of a few prefixes. Some are nested, and some share a shard at first.
func (w *pinnedCluster) pinRandomly() {
	region, _, _ := strings.Cut(string(w.zones[w.random.IntN(len(w.zones))]), ",")
	pin := &pins.Pin{Prefix: []string{"a", "ab", "b", "x"}[w.random.IntN(4)], Locality: shard.Locality(region),
		AcceptLowerTolerance: w.random.IntN(2) == 0}
	if region == "" {
		pin.Locality = "region=0"
	}
	if w.random.IntN(3) == 0 {
		pin.LeaderLocality = "zone=a"
	}
	w.note("%s", pin.Command())
	w.pins, _ = w.pins.With(pin)
	w.changedAt = w.env.Now()
	w.records.ChangePins(func(set *pins.Set) (*pins.Set, error) { return set.With(pin) }, func(*pins.Set, error) {})
	w.env.Advance(100 * time.Millisecond)
}

func (w *pinnedCluster) isInside(d *shard.Descriptor, n shard.NodeID) bool {
	inside := true
	w.pins.Parts(d.Span, func(index int, _ shard.Span) {
		inside = inside && slices.Contains(w.localities[n].Tiers(), string(w.pins.All()[index].Locality))
	})
	return inside
}

func (w *pinnedCluster) checkAdd(d *shard.Descriptor, n shard.NodeID) {
	if w.env.Now() > w.changedAt+noticeTime && !w.isInside(d, n) {
		w.failf("shard %d gets a learner on node %d in %q", d.ID, n, w.localities[n])
	}
}

func (w *pinnedCluster) randomPinEvent() {
	pinned := slices.DeleteFunc(slices.Clone(w.shards), func(s *fakeShard) bool {
		return len(s.d.Replicas) == 0 || !placement.IsBound(w.pins, s.d.Span)
	})
	s, up := pinned[w.random.IntN(len(pinned))], w.members(w.isUp)
	n, op := up[w.random.IntN(len(up))], catalog.Operation{Shard: s.d.ID}
	switch w.random.IntN(10) {
	case 0:
		w.localities[n], w.changedAt = append(slices.Clip(w.zones), "")[w.random.IntN(len(w.zones)+1)], w.env.Now()
		w.note("node %d restarts in %q", n, w.localities[n])
		return
	case 1:
		s.splitKey = append(slices.Clone(s.d.Span.Start), byte(1+w.random.IntN(90)))
		return
	case 2:
		op.Source, op.Target = s.leader, n
	case 3:
		for _, i := range w.random.Perm(len(up))[:min(len(up), len(votersOf(s)))] {
			op.Nodes = append(op.Nodes, up[i])
		}
	case 4:
		for _, left := range w.shards[1:] {
			if len(left.d.Replicas) > 0 && slices.Equal(left.d.Span.End, s.d.Span.Start) {
				op.Merge = &catalog.Merge{Left: left.d.ID, Key: s.d.Span.Start, Epoch: s.d.Epoch}
			}
		}
	default:
		w.randomEvent()
		return
	}
	if _, member := s.d.ReplicaOn(op.Target); !member && (op.Source != 0 || op.Nodes != nil || op.Merge != nil) {
		w.note("operation %+v", op)
		w.records.BeginOperation(op, func(catalog.Operation, error) {})
	}
}

// handOver does what a leader does by itself when it was demoted as the only voter of its shard.
func (w *pinnedCluster) handOver() {
	for _, s := range w.shards {
		if r, _ := s.d.ReplicaOn(s.leader); r.Role == shard.Outgoing {
			w.transfers++
			s.lead(votersOf(s)[0])
		}
	}
}

// settlePins ends drains, waits until nothing moves any more, and checks the layout and what the driver says of it.
func (w *pinnedCluster) settlePins() {
	for _, n := range w.members(func(n shard.NodeID) bool { return w.states[n] == shard.Draining }) {
		w.setState(n, shard.Serving)
	}
	for changes, end := -1, w.env.Now()+10*time.Minute; changes != w.changes+w.transfers; {
		if w.env.Now() > end {
			w.failf("moves do not end")
		}
		changes = w.changes + w.transfers
		w.env.Advance(zonedDeadAfter + 2*noticeTime)
		w.handOver()
	}
	w.note("at rest: %+v", w.driver.Summary().Shards)
	for _, s := range w.shards[1:] {
		pin := w.pins.Of(s.d.Span)
		if len(s.d.Replicas) == 0 || !placement.IsBound(w.pins, s.d.Span) {
			continue
		}
		inside := w.members(func(n shard.NodeID) bool { return w.isUp(n) && w.isInside(&s.d, n) })
		elsewhere := func(r shard.Replica) bool { return !slices.Contains(inside, r.Node) }
		if pin == nil || (len(inside) >= w.factor() &&
			(len(votersOf(s)) < w.factor() || slices.ContainsFunc(s.d.Replicas, elsewhere))) {
			w.failf("shard %d rests with %v; want %d voters on %v", s.d.ID, s.d.Replicas, w.factor(), inside)
		}
	}
	for _, status := range w.driver.Summary().Pins {
		if (status.Unmet > 0) != (status.Obstacle != "") {
			w.failf("at rest the pin of %s has the status %+v", status.Pin.Subject(), status)
		}
	}
}

// A driver forgets the shards that no node reports, and a new one never knew them.
func TestAPinWhoseNodesAreAllDownIsNotMet(t *testing.T) {
	w, d := newMergeCluster(t, 6, 1, mergeTuning, nil)
	w.setShardCounter()
	pin := &pins.Pin{Prefix: "eu/", Nodes: []shard.NodeID{4, 5, 6}}
	w.records.ChangePins(func(set *pins.Set) (*pins.Set, error) { return set.With(pin) }, func(*pins.Set, error) {})
	w.until(time.Minute, "the pin is met", func() bool {
		return len(d.Summary().Pins) == 1 && d.Summary().Pins[0].Unmet == 0
	})
	for _, n := range pin.Nodes {
		w.kill(n)
	}
	for _, passes := range []time.Duration{2 * liveTimeout, 2 * forgetAfter} {
		if w.env.Advance(passes); d.Summary().Pins[0].Unmet == 0 || d.Summary().Pins[0].Obstacle == "" {
			t.Errorf("after %v: %+v", passes, d.Summary().Pins)
		}
	}
}
