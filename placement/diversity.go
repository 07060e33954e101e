package placement

import (
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/shard"
)

// localityIndex numbers the localities of nodes and has the distances between them. The
// diversity of a shard is the sum of the distances between every two of its replicas.
//
// A difference in one tier outweighs all differences in narrower ones. So the most diverse layout is as even as
// possible over the regions, and then over their zones. Any other can be improved by moving a single replica.
type localityIndex struct {
	names []shard.Locality
	// areas has a row for each tier. Two localities have the same number there if they agree up to that tier.
	areas     [][]int
	distances []int // a row for each locality
	// improvable caches, by the localities of a shard's replicas, whether others are better.
	improvable map[localityKey]bool
}

// tierWeight is how many times more a tier counts than the next narrower one. It exceeds the voters of a shard.
const tierWeight = 10

// localityKey is the sorted localities of up to five replicas, each plus one.
type localityKey [5]int16

func (l *localityIndex) distance(a, b int) int { return l.distances[a*len(l.names)+b] }

func (p *Plan) indexLocalities(nodes []Node) {
	l := &p.localities
	for _, v := range nodes {
		if !slices.Contains(l.names, v.Locality) {
			l.names = append(l.names, v.Locality)
		}
	}
	slices.Sort(l.names)
	for _, v := range nodes {
		p.node(v.ID).locality, _ = slices.BinarySearch(l.names, v.Locality)
	}
	l.indexAreas()
	for a := range l.names {
		for b := range l.names {
			distance := 0
			for _, areas := range l.areas {
				distance *= tierWeight
				if areas[a] != areas[b] {
					distance++
				}
			}
			l.distances = append(l.distances, distance)
		}
	}
	l.improvable = map[localityKey]bool{}
}

func (l *localityIndex) indexAreas() {
	tiers := 0
	for _, name := range l.names {
		tiers = max(tiers, len(name.Tiers()))
	}
	l.areas = make([][]int, tiers)
	for tier := range l.areas {
		var seen []string
		for i := range l.names {
			seen = append(seen, l.areaName(i, tier))
			l.areas[tier] = append(l.areas[tier], slices.Index(seen, seen[i]))
		}
	}
}

// areaName returns a locality up to a tier.
func (l *localityIndex) areaName(locality, tier int) string {
	tiers := l.names[locality].Tiers()
	return strings.Join(tiers[:min(tier+1, len(tiers))], ",")
}

// hasLocalities reports whether nodes have different localities.
func (p *Plan) hasLocalities() bool { return len(p.localities.names) > 1 }

// distanceFrom returns the sum of the distances between a node and replicas, without the
// replica on the node except.
func (p *Plan) distanceFrom(n *nodeStats, replicas []shard.Replica, except shard.NodeID) (sum int) {
	if !p.hasLocalities() {
		return 0
	}
	for _, r := range replicas {
		if r.Node == except {
			continue
		}
		if m := p.node(r.Node); m != nil {
			sum += p.localities.distance(n.locality, m.locality)
		}
	}
	return sum
}

// withoutNearest returns a copy of replicas without the one that is nearest to a node.
func (p *Plan) withoutNearest(replicas []shard.Replica, n *nodeStats) []shard.Replica {
	distance := func(r shard.Replica) int { return p.distanceFrom(n, []shard.Replica{r}, 0) }
	nearest := slices.MinFunc(replicas, func(a, b shard.Replica) int { return distance(a) - distance(b) })
	return slices.DeleteFunc(slices.Clone(replicas), func(r shard.Replica) bool { return r == nearest })
}

// diversityGain returns by how much the shard's diversity grows if a replica moves from
// source to target. It is negative if diversity shrinks.
func (p *Plan) diversityGain(d *shard.Descriptor, source, target *nodeStats) int {
	return p.distanceFrom(target, d.Replicas, source.id) - p.distanceFrom(source, d.Replicas, source.id)
}

// losesDiversity reports whether a move makes a shard less diverse in the tiers up to last.
func (p *Plan) losesDiversity(d *shard.Descriptor, source, target *nodeStats, last int) bool {
	for _, areas := range p.localities.areas[:last+1] {
		neighbours := 0 // that the replica gains
		for _, r := range d.Replicas {
			n := p.node(r.Node)
			if n == nil || n == source {
				continue
			}
			if areas[n.locality] == areas[target.locality] {
				neighbours++
			}
			if areas[n.locality] == areas[source.locality] {
				neighbours--
			}
		}
		if neighbours != 0 {
			return neighbours > 0
		}
	}
	return false
}

// PairByLocality exchanges sources and targets among the moves of one shard, so that the nearest nodes replace each
// other. Then no locality has more voters on the way than at the start or at the end. It returns relocations, changed
// in place.
func PairByLocality(relocations []Relocation, locality func(shard.NodeID) shard.Locality) []Relocation {
	moves := slices.IndexFunc(relocations, func(r Relocation) bool { return r.Source == 0 || r.Target == 0 })
	if moves < 0 {
		moves = len(relocations)
	}
	for rest := relocations[:moves]; len(rest) > 1; rest = rest[1:] {
		source, target, least := 0, 0, shard.DistanceMax
		for i := range rest {
			for k := range rest {
				if distance := locality(rest[i].Source).Distance(locality(rest[k].Target)); distance < least {
					source, target, least = i, k, distance
				}
			}
		}
		rest[0].Source, rest[source].Source = rest[source].Source, rest[0].Source
		rest[0].Target, rest[target].Target = rest[target].Target, rest[0].Target
	}
	return relocations
}

const diversityReason = "to spread it over more localities"

// improveDiversity decides and begins moves that put shards' replicas farther apart. followPins does so for pinned
// ones.
func (p *Plan) improveDiversity(healthy []*Shard, decided map[shard.ID]bool) (steps []Step) {
	if !p.hasLocalities() {
		return nil
	}
	for _, s := range healthy {
		if p.AtStepLimit() {
			break
		}
		if p.pinOf(s) != nil || decided[s.Descriptor.ID] || !p.isMovable(s) || !p.canImproveDiversity(&s.Descriptor) {
			continue
		}
		if source, target := p.bestMove(s, 0); target != nil {
			r := Relocation{Source: source.id, Target: target.id, Reason: diversityReason}
			steps = append(steps, p.beginMove(s, r))
			decided[s.Descriptor.ID] = true
		}
	}
	return steps
}

// canImproveDiversity reports whether other localities would be better for the shard. It depends
// on the localities of the replicas alone, so one answer serves many shards.
func (p *Plan) canImproveDiversity(d *shard.Descriptor) bool {
	var key localityKey
	if len(d.Replicas) > len(key) {
		return true
	}
	for i, r := range d.Replicas {
		if n := p.node(r.Node); n != nil {
			key[i] = int16(n.locality) + 1
		}
	}
	slices.Sort(key[:])
	improvable, cached := p.localities.improvable[key]
	if !cached {
		improvable = p.anyDiversityGain(d)
		p.localities.improvable[key] = improvable
	}
	return improvable
}

// anyDiversityGain reports whether moving some replica to the locality of some candidate
// would help, whether or not that node has space or a replica already.
func (p *Plan) anyDiversityGain(d *shard.Descriptor) bool {
	for _, r := range d.Replicas {
		source := p.node(r.Node)
		if source == nil {
			continue
		}
		for i := range p.nodes {
			if p.nodes[i].isCandidate() && p.diversityGain(d, source, &p.nodes[i]) > 0 {
				return true
			}
		}
	}
	return false
}

// bestMove returns the move with the highest moveGain above least. Among equal moves
// it takes the one from the node with the highest score to the one with the lowest. target is nil
// if there is none.
func (p *Plan) bestMove(s *Shard, least int) (source, target *nodeStats) {
	d, targets := &s.Descriptor, p.moveTargets(s)
	best := least
	for _, r := range d.Replicas {
		from := p.node(r.Node)
		if from == nil || from.moves >= p.limits.MovesMax {
			continue
		}
		for _, to := range targets {
			if !p.acceptsMove(to, d) || (!p.spaceAllowsMove(from, to, s.replicaCost()) && p.pull(s, to) == 0) {
				continue
			}
			gain := p.moveGain(s, from, to)
			if gain > best || gain == best && target != nil && (p.isBetterSource(s, from, source) || from == source && to.score() < target.score()) {
				source, target, best = from, to, gain
			}
		}
	}
	return source, target
}

// isBetterSource reports whether a replica should leave node a rather than b: a has the
// higher score, or the same score and does not lead the shard.
func (p *Plan) isBetterSource(s *Shard, a, b *nodeStats) bool {
	if x, y := a.score(), b.score(); x != y {
		return x > y
	}
	return s.Leader == b.id && a != b
}
