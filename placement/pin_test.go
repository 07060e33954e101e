package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement/exposure"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// withPin adds a pin in the words of a transcript: a prefix, nodes or a locality, and perhaps a leader and "accept".
func withPin(t *testing.T, set *pins.Set, words ...string) *pins.Set {
	t.Helper()
	pin := &pins.Pin{Prefix: words[0]}
	if strings.Contains(words[1], "=") {
		pin.Locality = shard.Locality(words[1])
	} else {
		for id := range strings.SplitSeq(words[1], ",") {
			pin.Nodes = append(pin.Nodes, shard.NodeID(number(t, id)))
		}
	}
	for _, word := range words[2:] {
		switch {
		case word == "accept":
			pin.AcceptLowerTolerance = true
		case strings.Contains(word, "="):
			pin.LeaderLocality = shard.Locality(word)
		default:
			pin.Leader = shard.NodeID(number(t, word))
		}
	}
	set, err := set.With(pin)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func groupPrefix(group int) string { return fmt.Sprintf("%03d/", group) }

// group gives the shards spans, so that each groupPrefix has a number of them.
func (w *largeCluster) group(size int) {
	for i, s := range w.shards {
		span := (&pins.Pin{Prefix: groupPrefix(i / size)}).Span()
		key := func(k int) []byte { return fmt.Appendf(slices.Clone(span.Start), "%05d", k) }
		if s.Descriptor.Span = span; i%size > 0 {
			s.Descriptor.Span.Start = key(i % size)
		}
		if i%size < size-1 {
			s.Descriptor.Span.End = key(i%size + 1)
		}
	}
}

func (w *largeCluster) pin(t testing.TB, pin *pins.Pin) {
	t.Helper()
	slices.Sort(pin.Nodes)
	var err error
	if w.pins, err = w.pins.With(pin); err != nil {
		t.Fatal(err)
	}
}

// exposedTiers returns for each shard a bit for each tier that has an area without which it has no majority.
func (w *largeCluster) exposedTiers() (exposed []int) {
	var nodes []exposure.Node
	for _, n := range w.nodes {
		nodes = append(nodes, exposure.Node{ID: n.ID, Locality: n.Locality})
	}
	tiers := exposure.NewTiers(nodes)
	for _, s := range w.shards {
		bits, voters := 0, exposure.Voters(&s.Descriptor)
		for i, tier := range tiers {
			if tier.Needed(voters, len(voters)) != "" {
				bits |= 1 << i
			}
		}
		exposed = append(exposed, bits)
	}
	return exposed
}

func randomPin(r *rand.Rand, w *largeCluster, prefix string) *pins.Pin {
	pin := &pins.Pin{Prefix: prefix}
	for _, i := range r.Perm(len(w.nodes))[:1+r.IntN(min(6, len(w.nodes)))] {
		pin.Nodes = append(pin.Nodes, w.nodes[i].ID)
	}
	if r.IntN(2) == 0 {
		pin.Leader = pin.Nodes[0]
	}
	if tiers := w.nodes[pin.Nodes[0]-1].Locality.Tiers(); len(tiers) > 0 && r.IntN(3) == 0 {
		pin.Nodes, pin.Locality = nil, shard.Locality(tiers[r.IntN(len(tiers))])
	}
	if tiers := w.nodes[r.IntN(len(w.nodes))].Locality.Tiers(); len(tiers) > 0 && pin.Leader == 0 && r.IntN(2) == 0 {
		pin.LeaderLocality = shard.Locality(tiers[r.IntN(len(tiers))])
	}
	pin.AcceptLowerTolerance = r.IntN(4) == 0
	return pin
}

// Any pins, also those that would be refused, in any cluster: placement comes to rest, and a pin that would be accepted
// is met. One that is not met has an obstacle. No step lets a shard survive less, except for a pin that accepts that,
// or one by locality that would be refused.
func TestPinsAreMetAsFarAsIsSafe(t *testing.T) {
	met, unmet := 0, 0
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 7))
		nodes, regions, zones := 5+r.IntN(8), 1+r.IntN(3), r.IntN(4)
		w := newLargeCluster(nodes, nodes, 24, r)
		w.group(4)
		w.limits = Limits{}.WithReplicas(3 + 2*r.IntN(2))
		for i := range w.nodes {
			if zones > 0 {
				w.nodes[i].Locality = shard.Locality(fmt.Sprintf("region=%d,zone=%d", r.IntN(regions), r.IntN(zones)))
			}
		}
		for _, s := range w.shards {
			s.Bytes, s.Load.Writes = r.Uint64N(256<<20), float64(r.IntN(3)*r.IntN(500))
		}
		w.settle(t)
		for _, prefix := range []string{groupPrefix(0), groupPrefix(1), groupPrefix(4)} {
			w.pin(t, randomPin(r, w, prefix))
		}
		before, lowering := w.exposedTiers(), map[*pins.Pin]bool{}
		for _, pin := range w.pins.All() {
			refused := NewPlan(w.view(), w.limits).PinRefusal(pin) != ""
			lowering[pin] = pin.AcceptLowerTolerance || (pin.Locality != "" && refused)
		}
		for rounds := 0; w.round(t) > 0; rounds++ {
			if rounds > 1000 {
				t.Fatalf("seed %d: placement does not come to rest", seed)
			}
			for i, exposed := range w.exposedTiers() {
				d := &w.shards[i].Descriptor
				lessSafe := exposed&^before[i] != 0 || voterCount(d) < w.limits.ReplicationFactor
				if (lessSafe && !lowering[w.pins.Of(d.Span)]) || voterCount(d) < meta.ReplicationFactor {
					t.Fatalf("seed %d: shard %d has become less safe: %v", seed, d.ID, d.Replicas)
				}
			}
		}
		p := NewPlan(w.view(), w.limits)
		for _, s := range p.PinStatuses(w.shards) {
			accepted := p.PinRefusal(s.Pin) == ""
			asExpected := accepted == (s.Unmet == 0) || (!accepted && lowering[s.Pin])
			if !asExpected || (s.Unmet == 0) != (s.Obstacle == "") || s.Shards != 4 {
				t.Fatalf("seed %d: %s: %+v; refusal: %q", seed, s.Pin.Where(), s, p.PinRefusal(s.Pin))
			}
			if s.Unmet == 0 {
				met++
			} else {
				unmet++
			}
		}
	}
	if met < 100 || unmet < 100 {
		t.Errorf("%d pins were met, and %d were not", met, unmet)
	}
}

// The pinned shards outnumber what the search for a move examines, and are larger than the others.
func TestTheRestBalancesAroundAPin(t *testing.T) {
	const pinned = examinedPerPairMax + 100
	w := newLargeCluster(7, 3, pinned+120, nil)
	w.group(pinned)
	w.pin(t, &pins.Pin{Prefix: groupPrefix(0), Nodes: []shard.NodeID{1, 2, 3}})
	for _, s := range w.shards[:pinned] {
		s.Bytes = 1 << 20
	}
	w.settle(t)
	p := NewPlan(w.view(), w.limits)
	for _, n := range p.nodes {
		isPinned := n.id <= 3
		if (isPinned && n.replicas != pinned) || (!isPinned && (n.replicas < 75 || n.replicas > 105)) {
			t.Errorf("node %d has %d replicas", n.id, n.replicas)
		}
	}
	if w.moves > 3*120*11/10 {
		t.Errorf("%d moves for %d replicas", w.moves, 3*120)
	}
}

func TestShardsBalanceWithinAPin(t *testing.T) {
	w := newLargeCluster(8, 3, 100, nil)
	w.group(100)
	w.pin(t, &pins.Pin{Prefix: groupPrefix(0), Nodes: []shard.NodeID{1, 2, 3, 4, 5}})
	w.settle(t)
	for _, n := range NewPlan(w.view(), w.limits).nodes {
		if (n.id > 5 && n.replicas > 0) || (n.id <= 5 && (n.replicas < 57 || n.leaders < 17)) {
			t.Errorf("node %d has %d replicas and %d leaders", n.id, n.replicas, n.leaders)
		}
	}
}

// A hundred nodes have shards for three: these take part in no more moves at once than rebalancing would begin.
func TestAPinMovesFewReplicasAtOnce(t *testing.T) {
	w := newLargeCluster(100, 100, 2000, nil)
	w.group(2000)
	w.pin(t, &pins.Pin{Prefix: groupPrefix(0), Nodes: []shard.NodeID{1, 2, 3}})
	w.round(t)
	toPin := 0
	for _, s := range w.shards {
		if s.Relocation != nil && s.Relocation.Target <= 3 {
			toPin++
		}
	}
	if want := 3 * w.limits.withDefaults().MovesMax; toPin != want || w.moves != want {
		t.Errorf("%d moves have begun, %d of them to the pin; want %d", w.moves, toPin, want)
	}
}

func TestShardsMergeWithinAPinOnly(t *testing.T) {
	v := parseView(t, `nodes 1 2 3 4
		pin b 1,2,3
		shard 2 leader=1 end=b 1@1 2@2 3@3
		shard 3 leader=1 start=b end=bb 1@1 2@2 3@3
		shard 4 leader=1 start=bb end=bc 1@1 2@2 3@3
		shard 5 leader=1 start=bc end=c bytes=1 1@1 2@2 3@4
		shard 6 leader=1 start=c 1@1 2@2 3@3`)
	v.Rebalance, v.Merging = true, MergePolicy{Size: 1 << 30}
	p := NewPlan(v, Limits{})
	const needed = "prefix \"b\" is pinned, and needs shards of its own; to release it, run " +
		"`kiloraft placement unpin --prefix b`"
	const worse = "not while shard 5 has fewer replicas on pinned nodes than shard 4"
	for i, want := range []string{needed, "", worse, needed} {
		v.Shards[i+1].Descriptor.Mergeable = true
		if got := p.WhyNotMerged(NewPair(v.Shards[i], v.Shards[i+1]), false); got != want {
			t.Errorf("shards %d and %d: got %q, want %q", i+2, i+3, got, want)
		}
	}
}

func TestNoMergeOrScatterLeavesAPinnedLocality(t *testing.T) {
	v := parseView(t, `nodes 1:at=r=eu 2:at=r=eu 3:at=r=eu 4:at=r=us 5:at=r=asia
		bind
		pin b r=eu
		pin d 1,2,3
		shard 2 leader=1 start=b end=bb bytes=9 1@1 2@2 3@4
		shard 3 leader=1 start=bb end=c 1@1 2@2 3@3
		shard 4 leader=1 start=d end=e 1@1 2@2 3@3`)
	pair := NewPair(v.Shards[0], v.Shards[1])
	pair.Requested = true
	const want = `shard 3 has to move to node 4 first, but prefix "b" is pinned to locality r=eu, and node 4 is in r=us`
	if got := NewPlan(v, Limits{}).MergeRefusal(pair); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	targets := NewPlan(v, Limits{}).Scatter(v.Shards, rand.IntN)
	if len(targets) != 3 || slices.ContainsFunc(targets, func(t ScatterTarget) bool { return slices.Max(t.Nodes) > 3 }) {
		t.Errorf("%+v", targets)
	}
}

func TestLeadersBalanceWithinTheirLocality(t *testing.T) {
	w := newLargeCluster(6, 6, 60, nil)
	w.group(60)
	for i := range w.nodes {
		w.nodes[i].Locality = shard.Locality(fmt.Sprintf("region=%d,zone=%d", i/3, i%3))
	}
	w.pin(t, &pins.Pin{Prefix: groupPrefix(0), Nodes: []shard.NodeID{1, 2, 3}, LeaderLocality: "region=0"})
	for _, s := range w.shards {
		s.Leader = slices.Min(exposure.Voters(&s.Descriptor))
	}
	w.settle(t)
	for _, n := range NewPlan(w.view(), w.limits).nodes[:3] {
		if n.leaders < 17 {
			t.Errorf("node %d has %d leaders", n.id, n.leaders)
		}
	}
}

func TestScatterKeepsAPin(t *testing.T) {
	v := parseView(t, `nodes 1 2 3 4 5 6
		pin b 1,2,3 3
		shard 2 leader=3 start=b end=c 1@1 2@2 3@3
		shard 3 leader=1 start=c bytes=100 1@1 2@2 3@3`)
	if targets := NewPlan(v, Limits{}).Scatter(v.Shards[:1], rand.IntN); !targets[0].IsMet(v.Shards[0]) {
		t.Errorf("%+v", targets)
	}
}

func TestScatterTakesNoReplicaOffItsPin(t *testing.T) {
	v := parseView(t, `nodes 1 2 3:draining 4 5 6
		pin b 1,2,3
		pin d 1,2,4
		pin ff 1,2,4
		shard 2 leader=1 start=b end=c 1@1 2@2 3@3
		shard 3 leader=1 start=c end=d 1@1 2@2 3@3
		shard 4 leader=1 start=d end=e 1@1 2@2 3@3
		shard 5 leader=1 start=e 1@1 2@2 3@4`)
	p := NewPlan(v, Limits{})
	for i, want := range []string{"it is pinned to node 3, which is draining", "", "",
		"it has to be split at an end of a pinned prefix first"} {
		if got := p.ScatterRefusal(v.Shards[i]); got != want {
			t.Errorf("shard %d: got %q, want %q", i+2, got, want)
		}
	}
}

func TestAPinFillsNoDisk(t *testing.T) {
	for free, moves := range map[int]bool{150: false, 500: true} {
		v := parseView(t, fmt.Sprintf(`nodes 1 2 3:disk=%d/1000:store=%d 4
			pin b 1,2,3
			shard 2 leader=1 start=b end=c 1@1 2@2 3@4`, free, 950-free))
		if steps := decide(v, Limits{}); (len(steps) > 0) != moves {
			t.Errorf("with %d of 1000 GiB free: %v", free, steps)
		}
	}
}

// BenchmarkRoundWithPins measures what a driver asks of a plan in each round, for 10,000 shards at rest. Compare each
// case with "none" of the same cluster.
func BenchmarkRoundWithPins(b *testing.B) {
	three := func(first int) []shard.NodeID {
		return []shard.NodeID{shard.NodeID(first + 1), shard.NodeID(first + 2), shard.NodeID(first + 3)}
	}
	for _, size := range []struct{ nodes, zones int }{{6, 0}, {99, 0}, {99, 3}} {
		for _, c := range []struct {
			name   string
			shards int // of each of 100 pins
			pin    func(group int) pins.Pin
		}{
			{"none", 100, nil},
			{"tenth", 10, func(g int) pins.Pin { return pins.Pin{Nodes: three(3 * g % size.nodes)} }},
			{"all", 100, func(g int) pins.Pin { return pins.Pin{Nodes: three(3 * g % size.nodes)} }},
			{"leaders", 100, func(g int) pins.Pin {
				return pins.Pin{Nodes: three(3 * g % size.nodes), Leader: three(3 * g % size.nodes)[0]}
			}},
			{"skewed", 60, func(int) pins.Pin { return pins.Pin{Nodes: three(0)} }},
			{"locality", 100, func(int) pins.Pin { return pins.Pin{Locality: "disk=ssd"} }},
		} {
			if c.name == "locality" && size.zones == 0 {
				continue
			}
			b.Run(fmt.Sprintf("nodes=%d/zones=%d/%s", size.nodes, size.zones, c.name), func(b *testing.B) {
				w := newLargeCluster(size.nodes, size.nodes, 10_000, nil)
				w.limits = Limits{StepsMax: 10_000, MovesMax: 10_000, LearnersMax: 10_000} // to come to rest soon
				w.group(c.shards)
				for i := range w.nodes {
					if size.zones > 0 {
						w.nodes[i].Locality = shard.Locality(fmt.Sprintf("zone=%d", i%size.zones))
					}
					if c.name == "locality" && i < size.nodes*2/3 {
						w.nodes[i].Locality += ",disk=ssd"
					}
				}
				for group := 0; c.pin != nil && group < 100; group++ {
					pin := c.pin(group)
					pin.Prefix = groupPrefix(group)
					w.pin(b, &pin)
				}
				w.settle(b)
				w.limits = Limits{}
				began := cputest.Used()
				for b.Loop() {
					p := NewPlan(w.view(), w.limits)
					for _, s := range w.shards {
						p.BlocksRebalancing(s)
					}
					steps, _ := p.Decide(w.shards)
					for _, s := range w.shards {
						if text := p.Explain(s); text != "" || len(steps) > 0 || p.IsUnplaceable(&s.Descriptor) {
							b.Fatalf("the cluster is not at rest: %s %v", text, steps)
						}
					}
					p.PinStatuses(w.shards)
				}
				b.ReportMetric(float64(cputest.Used()-began)/float64(b.N), "cpu-ns/op")
			})
		}
	}
}
