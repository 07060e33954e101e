package history

import (
	"bytes"
	"iter"
	"math"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// coveredMin is how much of a step a node must have recorded to have figures for it.
	coveredMin = Interval / 4
	// sampledKeys is about how many reads a node draws for a sample of its keys, and as many writes.
	sampledKeys = 2048
)

// grid is the steps of an answer, by one node's clock.
type grid struct {
	start, step time.Duration
	steps       int
}

func (g grid) end() time.Duration { return g.start + time.Duration(g.steps)*g.step }

// question sets the steps of q, and returns it.
func (g grid) question(q *pb.NodeHistoryRequest, now time.Duration) *pb.NodeHistoryRequest {
	q.StartAgeSeconds, q.StepSeconds, q.Steps = (now - g.start).Seconds(), uint32(g.step.Seconds()), uint32(g.steps)
	return q
}

func gridOf(q *pb.NodeHistoryRequest, now time.Duration) grid {
	return grid{now - seconds(q.StartAgeSeconds), time.Duration(q.StepSeconds) * time.Second, int(q.Steps)}
}

// overlaps yields the steps that a slot overlaps, each with the seconds that they share.
func (g grid) overlaps(s *slot) iter.Seq2[int, float64] {
	return func(yield func(int, float64) bool) {
		for i := int(max(s.start-g.start, 0) / g.step); i < g.steps; i++ {
			start := g.start + time.Duration(i)*g.step
			if shared := min(s.end, start+g.step) - max(s.start, start); shared <= 0 || !yield(i, shared.Seconds()) {
				return
			}
		}
	}
}

// covered returns for each step the seconds that it shares with slots.
func (g grid) covered(slots []*slot) []float64 {
	covered := make([]float64, g.steps)
	for _, s := range slots {
		for i, shared := range g.overlaps(s) {
			covered[i] += shared
		}
	}
	return covered
}

// NodeHistory answers Peer.NodeHistory with the node's own figures.
func (r *Recorder) NodeHistory(q *pb.NodeHistoryRequest) (*pb.NodeHistoryResponse, error) {
	slots, _ := r.recorded()
	now := r.cfg.Now()
	answer := &pb.NodeHistoryResponse{ClusterId: r.cfg.Cluster[:], NodeId: uint64(r.cfg.Node), Restarted: r.cfg.Restarted}
	answer.Callers = r.callers(q.Callers)
	if len(slots) > 0 {
		answer.AgeSeconds = (now - slots[0].start).Seconds()
	}
	if !q.Series && !q.Sample && len(q.Rows) == 0 {
		return answer, nil
	}
	if err := checkNodeRequest(q); err != nil {
		return nil, err
	}
	g := gridOf(q, now)
	slots = slices.DeleteFunc(slices.Clone(slots), func(s *slot) bool { return s.end <= g.start || s.start >= g.end() })
	span := shard.Span{Start: q.Start, End: q.End}
	switch {
	case q.Series:
		answer.Steps = spread(g, slots, figuresOf)
		for _, step := range answer.Steps {
			step.Reads, step.Writes = trimmed(step.Reads), trimmed(step.Writes)
			step.ClientReads, step.ClientWrites = trimmed(step.ClientReads), trimmed(step.ClientWrites)
		}
		if q.Keys {
			addKeys(answer.Steps, g, slots)
		}
	case q.Sample:
		answer.Keys = sampleKeys(slots, span)
	default:
		answer.Steps = spread(g, slots, func(s *slot) addTo { return rowsOf(s, q.Rows, span) })
	}
	return answer, nil
}

func checkNodeRequest(q *pb.NodeHistoryRequest) error {
	switch {
	case q.Steps > stepsMax || q.StepSeconds == 0 || float64(q.StepSeconds) > kept.Seconds() || !(math.Abs(q.StartAgeSeconds) <= 2*kept.Seconds()):
		return &shard.InvalidError{Field: "steps", Reason: "are too many, or not within the last hour"}
	case len(q.Rows) > rowsMax || !slices.IsSortedFunc(q.Rows, bytes.Compare):
		return &shard.InvalidError{Field: "rows", Reason: "are too many, or not in order of key"}
	}
	return nil
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// addTo adds a slot to a step. weight is the slot's part of the time that the node has recorded of that step.
type addTo func(step *pb.NodeStep, weight float64)

// spread returns the steps of a grid. Each is the average of the slots that overlap it.
func spread(g grid, slots []*slot, prepare func(*slot) addTo) []*pb.NodeStep {
	covered := g.covered(slots)
	steps := make([]*pb.NodeStep, g.steps)
	for i := range steps {
		steps[i] = &pb.NodeStep{Recorded: covered[i] >= coveredMin.Seconds()}
	}
	for _, s := range slots {
		add := prepare(s)
		for i, shared := range g.overlaps(s) {
			if steps[i].Recorded {
				add(steps[i], shared/covered[i])
			}
		}
	}
	return steps
}

func (s *slot) seconds() float64 { return (s.end - s.start).Seconds() }

func figuresOf(s *slot) addTo {
	return func(step *pb.NodeStep, weight float64) {
		if step.Reads == nil {
			step.Reads, step.Writes = new(pb.Latencies), new(pb.Latencies)
			step.ClientReads, step.ClientWrites = new(pb.Latencies), new(pb.Latencies)
		}
		perSecond := weight / s.seconds()
		step.Reads.Counts = addScaled(step.Reads.Counts, s.reads.latencies[:], perSecond)
		step.Writes.Counts = addScaled(step.Writes.Counts, s.writes.latencies[:], perSecond)
		step.ClientReads.Counts = addScaled(step.ClientReads.Counts, s.clients.Reads[:], perSecond)
		step.ClientWrites.Counts = addScaled(step.ClientWrites.Counts, s.clients.Writes[:], perSecond)
		step.Errors += float32(float64(s.errors) * perSecond)
		step.CpuCores += float32(s.cpuSeconds * perSecond)
		step.DiskBytes += float32(s.gauges.DiskBytes * weight)
		step.Leaders += float32(s.gauges.Leaders * weight)
		step.MemoryBytes += float32(s.gauges.MemoryBytes * weight)
		step.Watches += float32(s.gauges.Watches * weight)
		step.Syncs += float32(float64(s.syncs.count) * perSecond)
		step.SyncSeconds += float32(s.syncs.took.Seconds() * perSecond)
	}
}

// addScaled adds values times a factor to sums, which is nil until a value is not 0.
func addScaled[T uint32 | float64](sums []float32, values []T, factor float64) []float32 {
	for i, v := range values {
		if v == 0 {
			continue
		}
		if sums == nil {
			sums = make([]float32, len(values))
		}
		sums[i] += float32(float64(v) * factor)
	}
	return sums
}

// trimmed returns a histogram without the empty buckets at its ends, or nil if all are empty.
func trimmed(l *pb.Latencies) *pb.Latencies {
	counts := l.GetCounts()
	first := slices.IndexFunc(counts, func(n float32) bool { return n != 0 })
	if first < 0 {
		return nil
	}
	for counts[len(counts)-1] == 0 {
		counts = counts[:len(counts)-1]
	}
	return &pb.Latencies{FirstBucket: uint32(first), Counts: counts[first:]}
}

func rowsOf(s *slot, rows [][]byte, span shard.Span) addTo {
	reads, writes := requestsByRow(s.reads.keys, rows, span), requestsByRow(s.writes.keys, rows, span)
	return func(step *pb.NodeStep, weight float64) {
		step.RowReads = addScaled(step.RowReads, reads, weight/s.seconds())
		step.RowWrites = addScaled(step.RowWrites, writes, weight/s.seconds())
	}
}

// requestsByRow divides the requests for a range evenly among its rows.
func requestsByRow(keys keySample, rows [][]byte, span shard.Span) []float64 {
	requests := make([]float64, len(rows))
	first := 0
	for a := range keys.all() {
		if !touches(span, a.start, a.end) {
			continue
		}
		for first+1 < len(rows) && bytes.Compare(rows[first+1], a.start) <= 0 {
			first++
		}
		last := first
		if len(a.end) > 0 {
			last = max(first, indexBelow(rows, a.end))
		}
		for row := first; row <= last; row++ {
			requests[row] += a.requests / float64(last-first+1)
		}
	}
	return requests
}

// touches reports whether a span has any key of [start, end), or start if end is empty.
func touches(span shard.Span, start, end []byte) bool {
	if len(end) == 0 {
		return span.Contains(start)
	}
	return span.Overlaps(shard.Span{Start: start, End: end})
}

// sampleKeys draws from each slot by its share of the time, so that the keys of a quiet time get rows, too. It draws by
// its share of the requests if that is more, or the few keys that are drawn from a burst would look hot.
func sampleKeys(slots []*slot, span shard.Span) []*pb.HotKey {
	var total, allRequests float64
	for _, s := range slots {
		total += s.seconds()
		allRequests += requestsWithin(s.reads.keys, span) + requestsWithin(s.writes.keys, span)
	}
	perSecond := map[string]float64{}
	for _, s := range slots {
		for _, keys := range [...]keySample{s.reads.keys, s.writes.keys} {
			if requests := requestsWithin(keys, span); requests > 0 {
				draws := int(math.Ceil(sampledKeys * max(s.seconds()/total, requests/allRequests)))
				drawKeys(keys, span, newDrawer(requests, draws, s.offset), func(key []byte, requests float64) {
					perSecond[string(key)] += requests / total
				})
			}
		}
	}
	sample := make([]*pb.HotKey, 0, len(perSecond))
	for key, rate := range perSecond {
		sample = append(sample, &pb.HotKey{Key: []byte(key), PerSecond: rate})
	}
	return sample
}

// requestsWithin returns the requests of the accesses that start within a span.
func requestsWithin(keys keySample, span shard.Span) (requests float64) {
	for a := range keys.all() {
		if span.Contains(a.start) {
			requests += a.requests
		}
	}
	return requests
}

// drawKeys draws among the accesses that start within a span. The start of a range comes with 0 requests, because it is no hot key.
func drawKeys(keys keySample, span shard.Span, d drawer, drawn func(key []byte, requests float64)) {
	for a := range keys.all() {
		if !span.Contains(a.start) {
			continue
		}
		switch n := d.pass(a.requests); {
		case n > 0 && len(a.end) == 0:
			drawn(a.start, float64(n)*d.interval)
		case n > 0:
			drawn(a.start, 0)
		}
	}
}
