package history

import (
	"context"
	"math"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/replica/traffic"
)

// History answers Cluster.History.
func (s *Service) History(ctx context.Context, q *pb.HistoryRequest) (*pb.HistoryResponse, error) {
	v := s.newSurvey()
	s.copies.refresh(ctx, v)
	if err := v.chooseWindow(q.Seconds, func() time.Duration { return s.copies.remembered(v.began) }); err != nil {
		return nil, err
	}
	s.copies.draw(v)
	r := &pb.HistoryResponse{Timeline: v.timeline(), Cluster: seriesOf(v.nodes, v.grid.steps)}
	if q.ByNode {
		for i, n := range r.Timeline.Nodes {
			n.Series = seriesOf(v.nodes[i:i+1], v.grid.steps)
		}
	}
	if q.Events {
		r.Events, r.EventsWarning = v.clusterEvents(ctx)
	}
	return r, ctx.Err()
}

// seriesOf adds up the figures of some nodes. Percentiles are those of all their requests.
func seriesOf(nodes []*surveyed, steps int) *pb.Series {
	s := new(pb.Series)
	for i := range steps {
		var reads, writes, clientReads, clientWrites histogram
		var errors, cpuCores, diskBytes, leaders, memoryBytes, watches, syncs, syncSeconds float64
		recorded := false
		for _, n := range nodes {
			if step := n.step(i); step != nil {
				recorded = true
				reads.add(step.Reads)
				writes.add(step.Writes)
				clientReads.add(step.ClientReads)
				clientWrites.add(step.ClientWrites)
				errors += float64(step.Errors)
				cpuCores += float64(step.CpuCores)
				diskBytes += float64(step.DiskBytes)
				leaders += float64(step.Leaders)
				memoryBytes += float64(step.MemoryBytes)
				watches += float64(step.Watches)
				syncs += float64(step.Syncs)
				syncSeconds += float64(step.SyncSeconds)
			}
		}
		put := func(list *[]float32, value float64) {
			if !recorded {
				value = math.NaN()
			}
			*list = append(*list, rounded(value, 4))
		}
		put(&s.ReadsPerSecond, reads.total())
		put(&s.WritesPerSecond, writes.total())
		put(&s.ErrorsPerSecond, errors)
		put(&s.ReadP50Seconds, reads.quantile(0.5))
		put(&s.ReadP99Seconds, reads.quantile(0.99))
		put(&s.WriteP50Seconds, writes.quantile(0.5))
		put(&s.WriteP99Seconds, writes.quantile(0.99))
		put(&s.ClientReadP50Seconds, clientReads.quantile(0.5))
		put(&s.ClientReadP99Seconds, clientReads.quantile(0.99))
		put(&s.ClientWriteP50Seconds, clientWrites.quantile(0.5))
		put(&s.ClientWriteP99Seconds, clientWrites.quantile(0.99))
		put(&s.CpuCores, cpuCores)
		put(&s.DiskBytes, diskBytes)
		put(&s.Leaders, leaders)
		put(&s.MemoryBytes, memoryBytes)
		put(&s.Watches, watches)
		if syncs == 0 {
			syncs = math.NaN()
		}
		put(&s.SyncSeconds, syncSeconds/syncs)
	}
	return s
}

// rounded keeps so many significant digits, which makes JSON short.
func rounded(value float64, digits int) float32 {
	if !(value > 0) {
		return float32(value)
	}
	unit := math.Pow10(int(math.Floor(math.Log10(value))) + 1 - digits)
	return float32(math.Round(value/unit) * unit)
}

// histogram is requests per second by bucket of latency.
type histogram [traffic.Buckets]float64

func (h *histogram) add(l *pb.Latencies) {
	for i, n := range l.GetCounts() {
		h[min(int(l.FirstBucket)+i, len(h)-1)] += float64(n)
	}
}

func (h *histogram) scaled(factor float32) *pb.Latencies {
	return trimmed(&pb.Latencies{Counts: addScaled(nil, h[:], float64(factor))})
}

func (h *histogram) total() (sum float64) {
	for _, n := range h {
		sum += n
	}
	return sum
}

// quantile interpolates within a bucket. It is NaN without requests.
func (h *histogram) quantile(q float64) float64 {
	below := q * h.total()
	for i, n := range h {
		if n > 0 && n >= below {
			start, end := traffic.BucketStart(i), traffic.BucketStart(i+1)
			return start + (end-start)*below/n
		}
		below -= n
	}
	return math.NaN()
}
