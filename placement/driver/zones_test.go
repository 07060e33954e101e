package driver

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

var (
	zoneSeedsFlag = flag.Uint64("zones.seeds", 12, "seeds of TestZonesHold")
	zoneStartFlag = flag.Uint64("zones.start", 1, "the first of them")
)

const (
	zonedDeadAfter = 15 * time.Second
	zonedNodesMax  = 16
	// noticeTime is how long the driver may take to notice a node.
	noticeTime = 2 * time.Second
)

// survival is the widest kind of locality of which any one may be lost.
type survival int

const (
	survivesNeither survival = iota
	survivesZone
	survivesRegion
)

// zonedCluster is a cluster with a random uneven topology, whose changes of voters are checked.
type zonedCluster struct {
	*cluster
	driver  *Driver
	term    uint64
	tuning  Tuning
	random  *rand.Rand
	zones   []shard.Locality // from which those of new nodes are drawn
	states  map[shard.NodeID]shard.NodeState
	upAt    map[shard.NodeID]time.Duration
	downAt  map[shard.NodeID]time.Duration
	history []string
}

// TestZonesHold runs the driver through random events, which overlap. No change of voters but a repair may give up the
// tolerance for a zone or region that the nodes allow. At rest every shard has it, and the nodes of each zone are even.
func TestZonesHold(t *testing.T) {
	for seed := *zoneStartFlag; seed < *zoneStartFlag+*zoneSeedsFlag; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newZonedCluster(t, seed)
			w.settle()
			for range 3 {
				for range 1 + w.random.IntN(5) {
					w.randomEvent()
					w.env.Advance(10 * time.Millisecond << w.random.IntN(12))
				}
				w.settle()
			}
		})
	}
}

func newZonedCluster(t *testing.T, seed uint64) *zonedCluster {
	random := rand.New(rand.NewPCG(seed, 1))
	w := &zonedCluster{cluster: newCluster(t, 0, 10+random.IntN(30)), random: random,
		states: map[shard.NodeID]shard.NodeState{},
		upAt:   map[shard.NodeID]time.Duration{}, downAt: map[shard.NodeID]time.Duration{}}
	w.localities = map[shard.NodeID]shard.Locality{}
	w.tuning = Tuning{DeadAfter: zonedDeadAfter, Rebalance: true, Replicas: []int{0, 0, 3, 5}[random.IntN(4)]}
	regions := []int{1, 1, 2, 3, 3, 4}[random.IntN(6)]
	for region := range regions {
		for zone := range max(1+random.IntN(4), 4-regions) {
			w.zones = append(w.zones, shard.Locality(fmt.Sprintf("region=%d,zone=%c", region, 'a'+zone)))
		}
	}
	if random.IntN(5) == 0 {
		w.zones = append(w.zones, "", "region=0")
	}
	for range max(3+random.IntN(8), w.tuning.Replicas) {
		w.add(w.zones[random.IntN(len(w.zones))])
	}
	for _, s := range w.shards {
		before := votersOf(s)
		s.onChange = func(*fakeShard) {
			w.checkChange(s, before)
			before = votersOf(s)
		}
	}
	limits := placement.Limits{LearnersMax: 2 + random.IntN(8)} // so that nodes are often busy
	w.driver = withTuning(w.newLimitedDriver(limits), w.tuning)
	w.startDriver()
	return w
}

func (w *zonedCluster) note(format string, args ...any) {
	w.history = append(w.history, fmt.Sprintf("%v: ", w.env.Now())+fmt.Sprintf(format, args...))
}

func (w *zonedCluster) failf(format string, args ...any) {
	w.note(format, args...)
	w.t.Fatalf("placement.replicas is %d after:\n%s", w.tuning.Replicas, strings.Join(w.history, "\n"))
}

func (w *zonedCluster) startDriver() {
	w.term++
	w.note("the driver starts")
	w.driver.Start(w.term)
}

// add starts a node. Its record gets its locality a moment later, as that of a real node does.
func (w *zonedCluster) add(locality shard.Locality) {
	n := shard.NodeID(len(w.nodes) + 1)
	w.note("node %d joins in %q", n, locality)
	w.join(n)
	w.localities[n], w.upAt[n] = locality, w.env.Now()
	w.env.Advance(300 * time.Millisecond)
	w.join(n)
}

func (w *zonedCluster) setState(n shard.NodeID, state shard.NodeState) {
	w.note("node %d is %v", n, state)
	w.states[n] = state
	w.setNodeState(n, state)
}

// members returns the selected nodes that are not being decommissioned.
func (w *zonedCluster) members(selected func(shard.NodeID) bool) []shard.NodeID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.nodes)), func(n shard.NodeID) bool {
		return w.states[n] == shard.Decommissioning || !selected(n)
	})
}

func (w *zonedCluster) isUp(n shard.NodeID) bool { return w.nodes[n] }

func (w *zonedCluster) factor() int { return max(w.tuning.Replicas, meta.ReplicationFactor) }

func (w *zonedCluster) randomEvent() {
	up := w.members(w.isUp)
	n := up[w.random.IntN(len(up))]
	switch w.random.IntN(10) {
	case 0, 1:
		zone := w.zones[w.random.IntN(len(w.zones))]
		for range min(1+w.random.IntN(3), zonedNodesMax-len(up)) {
			w.add(zone)
		}
	case 2, 3, 4:
		if len(up) > w.factor() {
			w.setState(n, shard.Decommissioning)
		}
	case 5:
		if len(w.members(func(m shard.NodeID) bool { return w.states[m] == shard.Draining })) == 0 {
			w.setState(n, shard.Draining)
		}
	case 6:
		w.stop(n)
	case 7:
		for _, m := range up {
			if w.localities[m] == w.localities[n] {
				w.stop(m)
			}
		}
	case 8:
		for _, m := range w.members(func(m shard.NodeID) bool { return !w.isUp(m) }) {
			w.note("node %d returns", m)
			w.nodes[m], w.upAt[m] = true, w.env.Now()
		}
	case 9:
		if w.tuning.Replicas != 0 && len(up) >= 5 {
			w.tuning.Replicas = 3 + 5 - w.tuning.Replicas
			w.note("placement.replicas is %d", w.tuning.Replicas)
			withTuning(w.driver, w.tuning)
		}
		w.startDriver()
	}
}

// stop kills a node, unless a shard needs it, or too few would be left.
func (w *zonedCluster) stop(n shard.NodeID) {
	needs := func(s *fakeShard) bool {
		lost := 0
		for _, r := range s.d.Replicas {
			if r.Node == n || !w.isUp(r.Node) {
				lost++
			}
		}
		return s.d.IsJoint() || (lost > 0 && 2*lost >= len(votersOf(s)))
	}
	w.until(time.Minute, "no request in flight", func() bool { return w.inFlight == 0 })
	if len(w.members(w.isUp)) > w.factor() && !slices.ContainsFunc(w.shards, needs) {
		w.note("node %d stops", n)
		w.downAt[n] = w.env.Now()
		w.kill(n)
	}
}

func votersOf(s *fakeShard) (nodes []shard.NodeID) {
	for _, r := range s.d.Replicas {
		if r.Role == shard.Voter || r.Role == shard.Incoming {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// survival returns what a shard survives with these voters.
func (w *cluster) survival(voters []shard.NodeID) survival {
	result := survivesRegion
	for _, n := range voters {
		region, _, _ := strings.Cut(string(w.localities[n]), ",")
		inRegion, inZone := 0, 0
		for _, other := range voters {
			if otherRegion, _, _ := strings.Cut(string(w.localities[other]), ","); otherRegion == region {
				inRegion++
			}
			if w.localities[other] == w.localities[n] {
				inZone++
			}
		}
		if 2*inZone >= len(voters) {
			return survivesNeither
		}
		if 2*inRegion >= len(voters) {
			result = survivesZone
		}
	}
	return result
}

// bestSurvival tries all ways to add some of the nodes to chosen, up to a number of voters.
func (w *cluster) bestSurvival(chosen, nodes []shard.NodeID, voters int) (best survival) {
	if len(chosen) == voters {
		return w.survival(chosen)
	}
	for i := 0; i < len(nodes) && best < survivesRegion; i++ {
		best = max(best, w.bestSurvival(append(chosen, nodes[i]), nodes[i+1:], voters))
	}
	return best
}

func (w *zonedCluster) checkChange(s *fakeShard, before []shard.NodeID) {
	after, now := votersOf(s), w.env.Now()
	// The driver knows such a node, and has not declared it dead.
	counts := func(n shard.NodeID) bool {
		return now > w.upAt[n]+noticeTime && (w.isUp(n) || now < w.downAt[n]+zonedDeadAfter-noticeTime)
	}
	repairs := slices.ContainsFunc(before, func(n shard.NodeID) bool { return w.downAt[n] != 0 && !counts(n) })
	if got := w.survival(after); !repairs && got < w.survival(before) &&
		got < w.bestSurvival(nil, w.members(counts), w.factor()) {
		w.failf("shard %d survives less with voters on %v than on %v", s.d.ID, after, before)
	}
}

// settle ends drains, waits until no replica moves any more, and checks the layout.
func (w *zonedCluster) settle() {
	for _, n := range w.members(func(n shard.NodeID) bool { return w.states[n] == shard.Draining }) {
		w.setState(n, shard.Serving)
	}
	for changes, end := -1, w.env.Now()+10*time.Minute; changes != w.changes; {
		if w.env.Now() > end {
			w.failf("moves do not end")
		}
		changes = w.changes
		w.env.Advance(zonedDeadAfter + 2*noticeTime)
	}
	up, held := w.members(w.isUp), map[shard.NodeID]int{}
	best := w.bestSurvival(nil, up, w.factor())
	for _, s := range w.shards {
		voters, wanted := votersOf(s), w.factor()
		if s.d.ID == shard.MetaID && len(up) >= 5 && w.bestSurvival(nil, up, 5) >= best {
			wanted = 5
		}
		gone := slices.ContainsFunc(voters, func(n shard.NodeID) bool { return !slices.Contains(up, n) })
		if gone || len(voters) != wanted || len(s.d.Replicas) != wanted || w.survival(voters) < best {
			w.failf("shard %d rests with %v; want %d voters on %v, far apart", s.d.ID, s.d.Replicas, wanted, up)
		}
		for _, n := range voters {
			held[n]++
		}
	}
	for _, a := range up {
		for _, b := range up {
			if w.localities[a] == w.localities[b] && held[a] > held[b]+2 {
				w.failf("nodes %d and %d are uneven: %v", a, b, held)
			}
		}
	}
}

// A scatter or a merge moves several voters, one after the other.
func TestMovesOfSeveralVotersKeepTheZones(t *testing.T) {
	for _, merge := range []bool{false, true} {
		// Shard 2 is on nodes 2, 3 and 4. The nodes that it moves to have their zones in another order.
		targets := []shard.NodeID{6, 1, 5}
		w, _ := newMergeCluster(t, 6, 2, mergeTuning, func(w *cluster) {
			w.localities = map[shard.NodeID]shard.Locality{1: "z=a", 2: "z=b", 3: "z=c", 4: "z=a", 5: "z=b", 6: "z=c"}
			keepAll(w)
			for i, n := range targets {
				w.shards[2].d.Replicas[i].Node, w.shards[2].leader, w.shards[2].bytes = n, n, 1
			}
		})
		mover := w.shards[1]
		mover.onChange = func(s *fakeShard) {
			if w.survival(votersOf(s)) == survivesNeither {
				t.Errorf("merge %v: voters on %v", merge, votersOf(s))
			}
		}
		if merge {
			w.requestMerge(3)
		} else {
			w.records.BeginOperation(catalog.Operation{Shard: 2, Nodes: targets}, func(catalog.Operation, error) {})
		}
		w.until(time.Minute, "moved", func() bool {
			return slices.Equal(slices.Sorted(slices.Values(votersOf(mover))), slices.Sorted(slices.Values(targets)))
		})
	}
}
