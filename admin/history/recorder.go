package history

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// Interval is the time between two calls of Record.
	Interval = 2 * time.Second
	// kept is how far back a node remembers.
	kept = time.Hour
	// The newest stepsMax slots are as they were recorded. Of older ones slotsMerged become one.
	slotsMerged = 10
	// gaugesInterval is the time between two readings of the gauges, which visit every replica.
	gaugesInterval = 10 * time.Second
)

// RecorderConfig is what a Recorder needs of its node.
type RecorderConfig struct {
	Cluster   shard.ClusterID
	Node      shard.NodeID
	Restarted bool // the node has run before
	Meter     *traffic.Meter
	Calls     *calls.Recorder
	Now       func() time.Duration // monotonic
	// CPUSeconds returns the CPU time of the process so far.
	CPUSeconds func() float64
	// Syncs returns the number and the time of the syncs of the write-ahead log so far.
	Syncs  func() (uint64, time.Duration)
	Gauges func() Gauges
	// Addresses returns the nodes of the cluster.
	Addresses func() map[shard.NodeID]string
}

// Gauges are figures of a node that change slowly.
type Gauges struct{ DiskBytes, Leaders, MemoryBytes, Watches float64 }

// Recorder has the history of one node. It is safe for concurrent use, but only one goroutine calls Record.
type Recorder struct {
	cfg     RecorderConfig
	started time.Duration

	// Owned by the caller of Record:
	random        *rand.Rand
	recordedAt    time.Duration
	reads, writes source
	cpuSeconds    float64
	syncs         syncs
	gauges        Gauges
	gaugesDue     time.Duration
	merged        int // the number of slots, at the front, that are merged

	// Written by the caller of Record, which replaces the slice and the map.
	mu       sync.Mutex
	slots    []*slot                        // the oldest first, without holes
	lastSeen map[shard.NodeID]time.Duration // when each node was last one of the cluster
}

// slot is what a node has served in [start, end). It is immutable.
type slot struct {
	start, end    time.Duration
	reads, writes served
	clients       calls.Latencies
	errors        uint64
	cpuSeconds    float64
	syncs         syncs
	gauges        Gauges  // at the end
	offset        float64 // for a drawer; it is fixed, so that two answers agree on the keys of the slots that both have
}

// syncs is some syncs of the write-ahead log.
type syncs struct {
	count uint64
	took  time.Duration
}

// served is the reads or the writes of a slot.
type served struct {
	latencies [traffic.Buckets]uint32
	keys      keySample
	copied    keySample // fewer of the keys; see copied_keys.go
}

func (s *served) setKeys(keys keySample, offset float64) {
	s.keys, s.copied = keys, keys
	if len(keys.packed) > copiedBytesMax {
		s.copied = mergeKeySamples([]keySample{keys}, copiedBytesMax, offset)
	}
}

// source is the reads or the writes of the meter.
type source struct {
	requests *traffic.Requests
	counts   traffic.Counts    // at the end of the last slot
	spare    []splitkey.Access // memory for the next sample
}

// NewRecorder begins the first slot, and makes the meter sample keys.
func NewRecorder(cfg RecorderConfig, seed uint64) *Recorder {
	require.Fields(cfg)
	r := &Recorder{cfg: cfg, started: cfg.Now(), random: rand.New(rand.NewPCG(seed, 0)), recordedAt: cfg.Now(), cpuSeconds: cfg.CPUSeconds()}
	r.syncs.count, r.syncs.took = cfg.Syncs()
	r.reads.requests, r.writes.requests = &cfg.Meter.Reads, &cfg.Meter.Writes
	for _, s := range [...]*source{&r.reads, &r.writes} {
		s.requests.StartSampling(r.random.Uint64())
		s.counts = s.requests.Counts()
	}
	return r
}

// Record ends a slot and begins the next.
func (r *Recorder) Record() {
	now, cpuSeconds := r.cfg.Now(), r.cfg.CPUSeconds()
	if now <= r.recordedAt {
		return
	}
	s := &slot{start: r.recordedAt, end: now, cpuSeconds: cpuSeconds - r.cpuSeconds, offset: r.random.Float64()}
	s.errors = r.reads.take(&s.reads, r.random.Float64()) + r.writes.take(&s.writes, r.random.Float64())
	r.recordedAt, r.cpuSeconds = now, cpuSeconds
	s.clients = r.cfg.Calls.Rotate()
	count, took := r.cfg.Syncs()
	s.syncs, r.syncs = syncs{count - r.syncs.count, took - r.syncs.took}, syncs{count, took}
	lastSeen := r.lastSeen
	if now >= r.gaugesDue {
		r.gauges, r.gaugesDue, lastSeen = r.cfg.Gauges(), now+gaugesInterval-Interval/2, r.seeNodes(now)
	}
	s.gauges = r.gauges
	slots := r.age(append(r.slots, s), now) // readers do not look beyond their length
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slots, r.lastSeen = slots, lastSeen
}

// take moves what was served since the last call to target, and returns the number of errors.
func (s *source) take(target *served, offset float64) (errors uint64) {
	before := s.counts
	s.counts = s.requests.Counts()
	var requests float64
	for i, n := range s.counts.Served {
		target.latencies[i] = uint32(n - before.Served[i])
		requests += float64(target.latencies[i])
	}
	if requests > 0 {
		s.spare = s.requests.TakeSample(s.spare)
		accesses := make([]access, len(s.spare))
		for i, a := range s.spare {
			accesses[i] = access{a.Start, a.End, requests / float64(len(accesses))}
		}
		target.setKeys(newKeySample(accesses, len(accesses), sampleBytesMax, offset), offset)
	}
	return s.counts.Errors - before.Errors
}

func (r *Recorder) seeNodes(now time.Duration) map[shard.NodeID]time.Duration {
	seen := map[shard.NodeID]time.Duration{}
	maps.Copy(seen, r.lastSeen)
	maps.DeleteFunc(seen, func(_ shard.NodeID, at time.Duration) bool { return at < now-kept })
	for id := range r.cfg.Addresses() {
		seen[id] = now
	}
	return seen
}

// age merges old slots and drops the oldest. It leaves the elements of its argument as they are.
func (r *Recorder) age(slots []*slot, now time.Duration) []*slot {
	if len(slots)-r.merged < stepsMax+slotsMerged {
		return slots
	}
	old := slots[r.merged:][:slotsMerged]
	merged := slices.Concat(slots[:r.merged], []*slot{mergeSlots(old, r.random.Float64())})
	merged = slices.DeleteFunc(merged, func(s *slot) bool { return s.end < now-kept-slotsMerged*Interval-lag })
	recent := slots[r.merged+slotsMerged:]
	r.merged = len(merged)
	return slices.Concat(merged, recent)
}

func mergeSlots(slots []*slot, offset float64) *slot {
	first, last := slots[0], slots[len(slots)-1]
	sum := &slot{start: first.start, end: last.end, gauges: last.gauges, offset: first.offset}
	var reads, writes []keySample
	for _, s := range slots {
		sum.errors += s.errors
		sum.clients.Add(&s.clients)
		sum.cpuSeconds += s.cpuSeconds
		sum.syncs = syncs{sum.syncs.count + s.syncs.count, sum.syncs.took + s.syncs.took}
		for i := range traffic.Buckets {
			sum.reads.latencies[i] += s.reads.latencies[i]
			sum.writes.latencies[i] += s.writes.latencies[i]
		}
		reads, writes = append(reads, s.reads.keys), append(writes, s.writes.keys)
	}
	sum.reads.setKeys(mergeKeySamples(reads, sampleBytesMax, offset), offset)
	sum.writes.setKeys(mergeKeySamples(writes, sampleBytesMax, offset), offset)
	return sum
}

// recorded returns the slots and when each node was last seen. Do not modify them.
func (r *Recorder) recorded() ([]*slot, map[shard.NodeID]time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.slots, r.lastSeen
}
