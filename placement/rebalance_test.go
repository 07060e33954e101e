package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// largeCluster is a cluster of many shards whose steps succeed at once.
type largeCluster struct {
	nodes     []Node
	shards    []*Shard
	limits    Limits
	pins      *pins.Set
	moves     int // of replicas
	transfers int // of leadership
	examined  int // shards, at most in one decision
}

// newLargeCluster places three voters of each shard on the first some nodes: evenly, or at random
// if r is not nil.
func newLargeCluster(nodes, first, shards int, r *rand.Rand) *largeCluster {
	w := &largeCluster{}
	for n := 1; n <= nodes; n++ {
		w.nodes = append(w.nodes, Node{ID: shard.NodeID(n), Live: true})
	}
	for id := 2; id < 2+shards; id++ { // without the meta shard
		s := &Shard{Commit: 100, Descriptor: shard.Descriptor{ID: shard.ID(id), Span: shard.UserSpan(),
			Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, NextReplica: 4}}
		at := id
		if r != nil {
			at = r.IntN(first)
		}
		for i := range 3 {
			s.Descriptor.Replicas = append(s.Descriptor.Replicas, shard.Replica{ID: shard.ReplicaID(i + 1), Node: shard.NodeID(1 + (at+i)%first), Role: shard.Voter})
		}
		s.Leader = s.Descriptor.Replicas[id%3].Node
		w.shards = append(w.shards, s)
	}
	w.catchUp()
	return w
}

// catchUp gives all members the whole log.
func (w *largeCluster) catchUp() {
	for _, s := range w.shards {
		s.Progress = s.Progress[:0]
		for _, r := range s.Descriptor.Replicas {
			s.Progress = append(s.Progress, Progress{Replica: r.ID, Match: s.Commit, Active: true})
		}
	}
}

func (w *largeCluster) view() View {
	return View{Nodes: w.nodes, Shards: w.shards, Rebalance: true, Pins: w.pins, PinsBind: true}
}

// round carries out the steps of one decision and returns their number.
func (w *largeCluster) round(t testing.TB) int {
	w.catchUp()
	p := NewPlan(w.view(), w.limits)
	for _, s := range w.shards {
		if s.Relocation != nil {
			if state, why := p.CheckRelocation(s); state == RelocationImpossible {
				t.Fatalf("shard %d: %s", s.Descriptor.ID, why)
			} else if state == RelocationDone {
				s.Relocation = nil
			}
		}
	}
	p = NewPlan(w.view(), w.limits)
	steps, _ := p.Decide(w.shards)
	w.examined = max(w.examined, p.examined)
	for i := range steps {
		w.carryOut(t, &steps[i])
	}
	return len(steps)
}

func (w *largeCluster) carryOut(t testing.TB, st *Step) {
	s := w.shards[st.Shard-2]
	if st.Relocation != nil {
		s.Relocation = st.Relocation
		w.moves++
	}
	switch st.Kind {
	case TransferLeader:
		w.transfers++
		s.Leader = st.Node
	case Split:
		(&cluster{}).split(s, st)
	default:
		m := st.Membership()
		next, err := m.Apply(&s.Descriptor)
		if err != nil {
			t.Fatal(err)
		}
		s.Descriptor = next
	}
}

// settle runs rounds until nothing is decided any more.
func (w *largeCluster) settle(t testing.TB) {
	t.Helper()
	for range 100_000 {
		if w.round(t) == 0 {
			return
		}
	}
	t.Fatalf("still deciding after %d moves and %d transfers", w.moves, w.transfers)
}

// shares returns what each node stores, relative to its fair share.
func (w *largeCluster) shares() (shares []float64) {
	p := NewPlan(w.view(), w.limits)
	for i := range p.nodes {
		shares = append(shares, p.nodes[i].score()/float64(max(p.meanReplicaCost, 1)))
	}
	return shares
}

// leastMoves returns a lower bound for the moves that give each node its fair share: the number of
// the largest shards that make up what the nodes lack.
func (w *largeCluster) leastMoves() (least int) {
	p := NewPlan(w.view(), w.limits)
	sizes := make([]int64, len(w.shards))
	for i, s := range w.shards {
		sizes[i] = s.replicaCost()
	}
	slices.SortFunc(sizes, func(a, b int64) int { return int(b - a) })
	for i := range p.nodes {
		n := &p.nodes[i]
		deficit := float64(p.meanReplicaCost)*n.weight - float64(n.replicaCost)
		for k := 0; deficit > 0; k++ {
			deficit -= float64(sizes[k])
			least++
		}
	}
	return least
}

func TestRebalancingTakesFewMoves(t *testing.T) {
	cputest.Long(t)
	for _, c := range []struct {
		name                 string
		nodes, first, shards int
		size                 func(*rand.Rand) uint64
		capacity             func(n int) uint64
		zones                int
	}{
		{name: "one new among 3, empty shards", nodes: 4, first: 3, shards: 200},
		{name: "one new among 3, equal sizes", nodes: 4, first: 3, shards: 60, size: func(*rand.Rand) uint64 { return 256 << 20 }},
		{name: "one new among 3, different sizes", nodes: 4, first: 3, shards: 300, size: func(r *rand.Rand) uint64 { return r.Uint64N(256 << 20) }},
		{name: "two new among 10", nodes: 12, first: 10, shards: 1000, size: func(r *rand.Rand) uint64 { return 128<<20 + r.Uint64N(128<<20) }},
		{name: "two new among 10, large and small shards", nodes: 12, first: 10, shards: 1000, size: func(r *rand.Rand) uint64 {
			return []uint64{256 << 20, 8 << 20}[r.IntN(2)]
		}},
		{name: "three zones, one new in each", nodes: 12, first: 9, shards: 900, size: func(r *rand.Rand) uint64 { return r.Uint64N(256 << 20) },
			zones: 3},
		{name: "a new one of twice the size among 5", nodes: 6, first: 5, shards: 600, size: func(r *rand.Rand) uint64 { return r.Uint64N(256 << 20) },
			capacity: func(n int) uint64 {
				if n == 6 {
					return 2 << 40
				}
				return 1 << 40
			}},
		{name: "ten new among 20", nodes: 30, first: 20, shards: 3000, size: func(r *rand.Rand) uint64 { return r.Uint64N(256 << 20) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, 2))
			w := newLargeCluster(c.nodes, c.first, c.shards, r)
			for _, s := range w.shards {
				if c.size != nil {
					s.Bytes = c.size(r)
				}
			}
			for i := range w.nodes {
				if c.zones > 0 {
					w.nodes[i].Locality = shard.Locality(fmt.Sprintf("zone=%d", i%c.zones))
				}
				if c.capacity != nil {
					w.nodes[i].Capacity = c.capacity(i + 1)
					w.nodes[i].Available = w.nodes[i].Capacity / 2
					w.nodes[i].StoreBytes = w.nodes[i].Capacity / 2
				}
			}
			least := w.leastMoves()
			w.settle(t)
			shares := w.shares()
			low, high := slices.Min(shares), slices.Max(shares)
			ratio := float64(w.moves) / float64(least)
			t.Logf("%d moves, at least %d: %.2f; %d transfers; shares from %.3f to %.3f; at most %d shards examined", w.moves, least, ratio, w.transfers, low, high, w.examined)
			if ratio >= 1.3 {
				t.Errorf("%d moves where %d could be enough", w.moves, least)
			}
			if high-low > 0.1 {
				t.Errorf("nodes store from %.3f to %.3f of their fair share", low, high)
			}
			w.checkZones(t, c.zones)
			for range 3 {
				if n := w.round(t); n != 0 {
					t.Fatalf("%d steps at rest", n)
				}
			}
		})
	}
}

// checkZones fails the test unless every shard has its voters in different zones.
func (w *largeCluster) checkZones(t *testing.T, zones int) {
	t.Helper()
	for _, s := range w.shards {
		in := map[shard.Locality]bool{}
		for _, r := range s.Descriptor.Replicas {
			in[w.nodes[r.Node-1].Locality] = true
		}
		if zones > 0 && len(in) != min(zones, len(s.Descriptor.Replicas)) {
			t.Fatalf("shard %d is in %d zones: %v", s.Descriptor.ID, len(in), s.Descriptor.Replicas)
		}
	}
}

// hundredNodes returns a cluster of 100 nodes, two of them new, and 100,000 shards.
func hundredNodes() *largeCluster {
	r := rand.New(rand.NewPCG(3, 4))
	w := newLargeCluster(100, 98, 100_000, nil)
	for i := range w.nodes {
		w.nodes[i].Locality = shard.Locality(fmt.Sprintf("zone=%d", i%5))
		w.nodes[i].Capacity, w.nodes[i].Available, w.nodes[i].StoreBytes = 4<<40, 3<<40, 1<<40
	}
	for _, s := range w.shards {
		s.Bytes = 128<<20 + r.Uint64N(128<<20)
		s.Load.Writes = math.Floor(100 * r.Float64())
	}
	return w
}

// A decision for many shards examines few of them twice and allocates little. Both bounds are far
// above what it takes, and far below what a search of all shards for all pairs of nodes would
// take.
func TestDecidingForManyShardsIsCheap(t *testing.T) {
	w := hundredNodes()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p := NewPlan(w.view(), w.limits)
	steps, _ := p.Decide(w.shards)
	runtime.ReadMemStats(&after)
	if len(steps) == 0 {
		t.Fatal("nothing moves to the new nodes")
	}
	allocs, bytes := after.Mallocs-before.Mallocs, after.TotalAlloc-before.TotalAlloc
	t.Logf("%d steps, %d shards examined, %d allocations of %d bytes", len(steps), p.examined, allocs, bytes)
	if p.examined > 2*len(w.shards) {
		t.Errorf("%d shards of %d examined", p.examined, len(w.shards))
	}
	if allocs > uint64(len(w.shards))/4 || bytes > 100<<20 {
		t.Errorf("%d allocations of %d bytes for %d shards", allocs, bytes, len(w.shards))
	}
}

func BenchmarkDecideHundredThousand(b *testing.B) {
	w := hundredNodes()
	b.ReportAllocs()
	steps := 0
	for b.Loop() {
		p := NewPlan(w.view(), w.limits)
		got, _ := p.Decide(w.shards)
		steps = len(got)
	}
	b.ReportMetric(float64(steps), "steps")
}

// Shards that cannot go to a zone must not use up the bounds of the search, in every decision again.
func TestNodesThatJoinOneZoneOfManyGetReplicas(t *testing.T) {
	w := newLargeCluster(132, 99, 33_000, nil)
	for i := range w.nodes {
		w.nodes[i].Locality = "zone=0"
		if i < 99 {
			w.nodes[i].Locality = shard.Locality(fmt.Sprintf("zone=%d", i%3))
		}
	}
	for _, s := range w.shards[:3300] { // a tenth has moved, so the other zones have the fullest nodes
		for i := range s.Descriptor.Replicas {
			if r := &s.Descriptor.Replicas[i]; r.Node%3 == 1 {
				r.Node = 100 + r.Node/3
				s.Leader = r.Node
			}
		}
	}
	if w.round(t); w.moves < 64 {
		t.Errorf("%d moves after %d shards were examined", w.moves, w.examined)
	}
}

func TestNoScatterOrAutomaticMergeGivesUpAZone(t *testing.T) {
	v := parseView(t, `rebalance
		nodes 1:at=zone=a 2:at=zone=b 3:at=zone=c 4:at=zone=a
		shard 2 leader=1 1@1 2@2 3@3
		shard 3 leader=1 bytes=1 1@1 2@2 3@4`)
	if NewPlan(v, Limits{}).whyNodesPostponeMerge(NewPair(v.Shards[0], v.Shards[1])) == "" {
		t.Error("shard 2 would leave zone c for a merge")
	}
	v.Nodes[2].State = shard.Draining
	if NewPlan(v, Limits{}).ScatterRefusal(v.Shards[0]) == "" {
		t.Error("shard 2 would be scattered out of zone c")
	}
}
