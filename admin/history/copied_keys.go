package history

// One node may lead all busy shards, and then has nearly the whole heat map. So each cell of a copy has a small sample
// of keys. A heat map uses it only for the time for which the node itself has no figures.

import (
	"math"
	"math/rand/v2"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// copiedBytesMax bounds a sample that is copied. It has room for 160 keys that differ in their last 8 bytes.
const copiedBytesMax = 2 << 10

// keySum is samples that become the keys of one step. Their requests are per second.
type keySum struct{ reads, writes []keySample }

func (k *keySum) add(reads, writes keySample, factor float64) {
	k.reads, k.writes = append(k.reads, reads.scaled(factor)), append(k.writes, writes.scaled(factor))
}

func (k *keySum) encode() *pb.StepKeys {
	reads := mergeKeySamples(k.reads, copiedBytesMax, rand.Float64())
	writes := mergeKeySamples(k.writes, copiedBytesMax, rand.Float64())
	return &pb.StepKeys{Reads: reads.packed, ReadsPerDraw: reads.requestsPerDraw,
		Writes: writes.packed, WritesPerDraw: writes.requestsPerDraw}
}

// decodeKeys returns the samples of a step, unless it has none or they are invalid.
func decodeKeys(k *pb.StepKeys) (reads, writes keySample, ok bool) {
	reads, writes = keySample{k.GetReads(), k.GetReadsPerDraw()}, keySample{k.GetWrites(), k.GetWritesPerDraw()}
	return reads, writes, k != nil && reads.isValid() && writes.isValid()
}

// addKeys gives the steps of a node's own figures their keys.
func addKeys(steps []*pb.NodeStep, g grid, slots []*slot) {
	sums, covered := make([]keySum, g.steps), g.covered(slots)
	for _, s := range slots {
		for i, shared := range g.overlaps(s) {
			sums[i].add(s.reads.copied, s.writes.copied, shared/covered[i]/s.seconds())
		}
	}
	for i, step := range steps {
		if step.Recorded {
			step.Keys = sums[i].encode()
		}
	}
}

// meanWithKeys is mean, and has keys if all steps do.
func meanWithKeys(steps []*pb.NodeStep) *pb.NodeStep {
	m := mean(steps)
	if len(steps) == 0 || m == steps[0] {
		return m
	}
	var sum keySum
	for _, step := range steps {
		reads, writes, ok := decodeKeys(step.Keys)
		if !ok {
			return m
		}
		sum.add(reads, writes, 1/float64(len(steps)))
	}
	m.Keys = sum.encode()
	return m
}

// lostSlots returns the copied keys of a survey's steps that a node has not answered for itself.
func (c *copies) lostSlots(v *survey, lost *surveyed) (slots []*slot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, r := c.byNode[lost.id], c.rangeOf(v.grid)
	if lost.answer != nil {
		r.end = min(r.end, c.cellAt(lost.since()))
	}
	for first, end := r.first, r.first; n != nil && first < r.end; first = end {
		for end < r.end && n.cells[end] == n.cells[first] {
			end++
		}
		if reads, writes, ok := decodeKeys(n.cells[first].GetKeys()); ok {
			length := (time.Duration(end-first) * Interval).Seconds()
			slots = append(slots, &slot{start: c.startOf(first), end: c.startOf(end),
				reads: served{keys: reads.scaled(length)}, writes: served{keys: writes.scaled(length)},
				offset: math.Mod(float64(first)*math.Phi, 1)})
		}
	}
	return slots
}

// knownSeconds returns how much of a survey's time a node's lost slots cover, and how much its own answer does.
func knownSeconds(lost []*slot, v *survey, n *surveyed) (copied, own float64) {
	for _, s := range lost {
		copied += s.seconds()
	}
	if n.answer != nil {
		own = max(min(v.grid.end(), v.began)-max(n.since(), v.grid.start), 0).Seconds()
	}
	return copied, own
}

// fillRows completes the answers about the load of rows.
func (c *copies) fillRows(v *survey, rows [][]byte, span shard.Span) {
	for _, n := range v.nodes {
		steps := spread(v.grid, c.lostSlots(v, n), func(s *slot) addTo { return rowsOf(s, rows, span) })
		for i := range steps {
			if own := n.step(i); own != nil {
				steps[i] = own
			}
		}
		n.steps = steps
	}
}
