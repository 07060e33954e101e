package history

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
)

// cluster is nodes on a fake clock, which has another origin on each. Node 1 is the one that is called.
type cluster struct {
	now       time.Duration
	nodes     map[string]*Recorder
	services  map[string]*Service
	addresses map[shard.NodeID]string
	failures  map[string]error
	shards    []*pb.Descriptor
	*Service

	stored      catalog.StoredEvents
	storeErr    error
	unstored    map[shard.NodeID][]shardevent.Event
	unfinalized bool
	ofCluster   catalog.Stored[catalog.ClusterEvent]
	version15   bool
}

func newCluster(nodes int) *cluster {
	c := &cluster{nodes: map[string]*Recorder{}, addresses: map[shard.NodeID]string{}, failures: map[string]error{}, shards: []*pb.Descriptor{{Id: 2, Start: shard.UserKey(nil)}}}
	c.services, c.unstored = map[string]*Service{}, map[shard.NodeID][]shardevent.Event{}
	for id := range nodes {
		c.start(id+1, false)
	}
	return c
}

func (c *cluster) newService(r *Recorder) *Service {
	journal := NewJournal(r.cfg.Now, r.cfg.Node, map[bool]uint64{false: 1, true: 2}[r.cfg.Restarted])
	return NewService(Config{Recorder: r, Journal: journal, Heard: func(shard.NodeID) bool { return true },
		Shards: func(context.Context) []*pb.Descriptor { return c.shards }, WallClock: func() time.Time { return time.Unix(1e9, 0).Add(c.now) },
		ShardEvents: ShardEvents{
			Stored:    func(context.Context) (catalog.StoredEvents, error) { return c.stored, c.storeErr },
			Unstored:  func() []shardevent.Event { return c.unstored[r.cfg.Node] },
			AreStored: func() bool { return !c.unfinalized }},
		ClusterEvents: ClusterEvents{
			Stored: func(context.Context) (catalog.Stored[catalog.ClusterEvent], error) {
				return c.ofCluster, c.storeErr
			},
			AreStored: func() bool { return !c.unfinalized && !c.version15 }},
		Ask: func(_ context.Context, address string, q *pb.NodeHistoryRequest) (*pb.NodeHistoryResponse, error) {
			if err := c.failures[address]; err != nil {
				return nil, err
			}
			return c.services[address].NodeHistory(q)
		}})
}

func (c *cluster) start(id int, restarted bool) {
	c.addresses[shard.NodeID(id)] = fmt.Sprint(id)
	c.nodes[fmt.Sprint(id)] = NewRecorder(RecorderConfig{Node: shard.NodeID(id), Restarted: restarted, Meter: new(traffic.Meter),
		Now: func() time.Duration { return c.now + time.Duration(id)*1234567*time.Millisecond }, CPUSeconds: func() float64 { return c.now.Seconds() / 4 },
		Calls: calls.NewRecorder(calls.Config{Log: slog.New(slog.DiscardHandler),
			Slow: func() time.Duration { return 0 }}),
		Syncs:  func() (uint64, time.Duration) { return uint64(c.now / time.Second), c.now / 500 },
		Gauges: func() Gauges { return Gauges{Leaders: 5, MemoryBytes: 100, Watches: 7} }, Addresses: func() map[shard.NodeID]string { return c.addresses }}, uint64(id))
	c.services[fmt.Sprint(id)] = c.newService(c.nodes[fmt.Sprint(id)])
	c.Service = c.services["1"]
	delete(c.failures, fmt.Sprint(id))
}

// run calls load for each node in each slot.
func (c *cluster) run(d time.Duration, load func(*traffic.Meter)) {
	for range d / Interval {
		c.now += Interval
		for _, r := range c.nodes {
			load(r.cfg.Meter)
			r.Record()
		}
	}
}

func serve(r *traffic.Requests, count int, took time.Duration, key string) {
	for range count {
		if r.Served(took) {
			r.SampleKey(shard.UserKey([]byte(key)))
		}
	}
}

func steady(m *traffic.Meter) {
	serve(&m.Reads, 98, time.Millisecond, "a/read")
	serve(&m.Reads, 2, 100*time.Millisecond, "a/read")
	serve(&m.Writes, 10, 5*time.Millisecond, "b/written")
}

func near(got float32, want, tolerance float64) bool {
	return math.Abs(float64(got)-want) <= want*tolerance
}

func TestRatesAndPercentilesOfAnHour(t *testing.T) {
	c := newCluster(3)
	c.run(70*time.Minute, steady)
	for _, window := range []uint32{0, 60, 900, 3600} {
		r, err := c.History(t.Context(), &pb.HistoryRequest{Seconds: window})
		if err != nil || r.Timeline.Steps > stepsMax || r.Timeline.Steps*r.Timeline.StepSeconds != (window+3599)%3600+1 {
			t.Fatalf("%d s: %v, %v", window, r.GetTimeline(), err)
		}
		for i, s := 0, r.Cluster; i < int(r.Timeline.Steps); i++ {
			if s.ReadsPerSecond[i] != 150 || s.WritesPerSecond[i] != 15 || s.CpuCores[i] != 0.75 || s.Leaders[i] != 15 || r.Timeline.MissingNodes[i] != 0 ||
				s.MemoryBytes[i] != 300 || s.Watches[i] != 21 || s.SyncSeconds[i] != 0.002 ||
				!near(s.ReadP50Seconds[i], 0.001, 0.125) || !near(s.ReadP99Seconds[i], 0.1, 0.125) || !near(s.WriteP99Seconds[i], 0.005, 0.125) {
				t.Fatalf("%d s, step %d: %v", window, i, s)
			}
		}
	}
	if slots, _ := c.nodes["1"].recorded(); len(slots) > 360 {
		t.Errorf("%d slots", len(slots))
	}
}

func TestAbsentNodesAreGaps(t *testing.T) {
	c := newCluster(5)
	c.run(30*time.Second, steady)
	c.start(2, true)
	c.failures["3"], c.failures["4"] = errors.New("refused"), context.DeadlineExceeded
	delete(c.addresses, 5)
	c.start(6, false)
	c.run(30*time.Second, steady)
	r, err := c.History(t.Context(), &pb.HistoryRequest{ByNode: true})
	if err != nil {
		t.Fatal(err)
	}
	var gaps []string
	for _, n := range r.Timeline.Nodes {
		gaps = append(gaps, n.Gap)
	}
	last, restarted := r.Timeline.Steps-1, r.Timeline.Nodes[1].Series.ReadsPerSecond
	if !slices.Equal(gaps, []string{"", gapRestarted, gapSilent, gapSilent, gapRemoved, ""}) || r.Timeline.MissingNodes[0] != 4 || r.Timeline.MissingNodes[last] != 2 {
		t.Errorf("%q, missing %v", gaps, r.Timeline.MissingNodes)
	}
	if !math.IsNaN(float64(restarted[0])) || restarted[last] != 50 {
		t.Errorf("the restarted node: %v", restarted)
	}
}

func TestHeatMapOfTenThousandShards(t *testing.T) {
	c := newCluster(2)
	for i := range 10_000 {
		c.shards = append(c.shards, &pb.Descriptor{Id: uint64(3 + i), Start: shard.UserKey(fmt.Appendf(nil, "k%05d", i))})
	}
	load := func(m *traffic.Meter) {
		serve(&m.Writes, 100, time.Millisecond, "k05000x")
		for i := range 100 {
			serve(&m.Reads, 1, time.Millisecond, fmt.Sprintf("k%03d", i))
		}
	}
	c.run(10*time.Second, load)
	c.stored.Events = append(c.stored.Events, c.split(5003, c.shards[5001].Start))
	c.run(8*time.Minute, load)
	r, err := c.HeatMap(t.Context(), &pb.HeatMapRequest{})
	if err != nil || len(r.Rows) > rowsDefault || len(r.Events) != 1 || r.Events[0].Count != 1 || r.Events[0].Unix != 1e9+10.5 {
		t.Fatalf("%d rows, events %v, %v", len(r.GetRows()), r.GetEvents(), err)
	}
	hot := slices.IndexFunc(r.Rows, func(row *pb.HeatRow) bool { return string(row.HotKey) == "k05000x" })
	if hot < 0 || r.Rows[hot].Shard != 5003 {
		t.Fatalf("the hot key is in row %d", hot)
	}
	for step := range r.Timeline.Steps {
		var reads float32
		for _, row := range r.Rows {
			if len(row.ReadsPerSecond) > 0 {
				reads += row.ReadsPerSecond[step]
			}
		}
		if !near(reads, 100, 0.01) || r.Rows[hot].WritesPerSecond[step] != 100 {
			t.Fatalf("step %d: %v reads, %v writes", step, reads, r.Rows[hot].WritesPerSecond[step])
		}
	}
	r, err = c.HeatMap(t.Context(), &pb.HeatMapRequest{Prefix: []byte("k05000")})
	if err != nil || len(r.Rows) != 1 || r.Rows[0].ReadsPerSecond != nil || r.Rows[0].WritesPerSecond[0] != 100 || r.Rows[0].Shard != 5003 {
		t.Errorf("of a prefix: %v, %v", r.GetRows(), err)
	}
}

func TestInvalidRequests(t *testing.T) {
	c := newCluster(1)
	var invalid *shard.InvalidError
	for _, q := range []*pb.HeatMapRequest{{Seconds: 1}, {Seconds: 3601}, {Rows: 1}, {Rows: 257}, {Prefix: make([]byte, 128)}} {
		if _, err := c.HeatMap(t.Context(), q); !errors.As(err, &invalid) {
			t.Errorf("%v: %v", q, err)
		}
	}
	for _, q := range []*pb.NodeHistoryRequest{{Series: true}, {Series: true, StepSeconds: 2, Steps: 181}, {Series: true, StepSeconds: 2, StartAgeSeconds: math.NaN()}} {
		if _, err := c.nodes["1"].NodeHistory(q); !errors.As(err, &invalid) {
			t.Errorf("%v: %v", q, err)
		}
	}
}

func TestRowsAscend(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		keys := func(name string) (all [][]byte) {
			for _, key := range rapid.SliceOf(rapid.StringMatching(`[ab/:]{1,6}`)).Draw(t, name) {
				all = append(all, shard.UserKey([]byte(key)))
			}
			slices.SortFunc(all, bytes.Compare)
			return slices.CompactFunc(all, bytes.Equal)
		}
		count := rapid.IntRange(rowsMin, 64).Draw(t, "count")
		rows := chooseRows(shard.UserSpan(), keys("keys"), keys("borders"), count)
		if len(rows) > count || !bytes.Equal(rows[0].start, shard.UserSpan().Start) {
			t.Fatalf("%q", rows)
		}
		for i := 1; i < len(rows); i++ {
			if bytes.Compare(rows[i-1].start, rows[i].start) >= 0 {
				t.Fatalf("%q", rows)
			}
		}
	})
}

// randomLoad serves reads and writes of keys that share nothing.
func randomLoad(requests, keyBytes int) func(*traffic.Meter) {
	random, key := rand.NewChaCha8([32]byte{}), shard.UserKey(make([]byte, keyBytes))
	return func(m *traffic.Meter) {
		for _, r := range [...]*traffic.Requests{&m.Reads, &m.Writes} {
			for range requests / 2 {
				if r.Served(time.Millisecond) {
					_, _ = random.Read(key[1:])
					r.SampleKey(key)
				}
			}
		}
	}
}

func TestLongKeysKeepTheirTotalInBoundedMemory(t *testing.T) {
	c := newCluster(1)
	c.run(slotsMerged*Interval, randomLoad(10_000, 1000))
	slots, _ := c.nodes["1"].recorded()
	keys := mergeSlots(slots, 0.5).reads.keys
	total := requestsByRow(keys, [][]byte{shard.UserKey(nil)}, shard.UserSpan())[0]
	if !near(float32(total), slotsMerged*5000, 0.001) || len(keys.packed) > sampleBytesMax || len(slots[0].reads.keys.packed) > sampleBytesMax {
		t.Errorf("%v requests in %d bytes", total, len(keys.packed))
	}
}

// BenchmarkRecording reports what a node pays, from counting a request to merging its slot. An iteration is one slot, so 2,000 fill the hour.
func BenchmarkRecording(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for _, load := range []struct{ perSecond, keyBytes int }{{0, 0}, {2000, 16}, {50_000, 16}, {50_000, 256}} {
		b.Run(fmt.Sprintf("rate=%d/key=%d", load.perSecond, load.keyBytes), func(b *testing.B) {
			before, c, serve := heap(), newCluster(1), randomLoad(load.perSecond*int(Interval.Seconds()), load.keyBytes)
			for b.Loop() {
				c.run(Interval, serve)
			}
			b.ReportMetric(100*b.Elapsed().Seconds()/c.now.Seconds(), "%core")
			b.ReportMetric(heap()-before, "MiB")
			runtime.KeepAlive(c)
		})
	}
}
