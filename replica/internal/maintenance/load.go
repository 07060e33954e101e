package maintenance

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/shard"
)

// loadCounters counts the requests of one replica. A request touches only these few words and
// never reads the clock. Rates and samples are computed from them by loadMonitor, once a second
// and only for replicas that have requests, so an idle replica costs nothing.
type loadCounters struct {
	// Since the start.
	reads, writes, bytesWritten atomic.Uint64
	extraReads                  atomic.Uint64 // see load_extra.go

	extraSampler atomic.Pointer[splitkey.Sampler] // of the extra reads; nil whenever sampler is

	monitored  atomic.Bool                      // loadMonitor looks at the replica
	sampler    atomic.Pointer[splitkey.Sampler] // nil while keys are not sampled
	report     atomic.Pointer[loadReport]       // nil if there were no requests lately
	lastCounts requestCounts                    // when monitoring ended; owned by the maintenance queue
}

// Load is a replica's recent load: an average in which older requests weigh less.
type Load struct {
	Reads, Writes float64 // per second; a batch and a page of a scan are one each
	BytesWritten  float64 // per second, of the writes' encoded commands
	// ExtraReads is how many more requests per second the large reads count as. Short bursts do not raise it.
	ExtraReads float64
	// HotKeys are the keys with the most requests, the hottest first; at most splitkey.HotKeysMax.
	// Scans and batches of several keys do not count. A follower reports none. Their rates add up to at most Reads
	// and Writes.
	HotKeys []splitkey.HotKey
}

func (l *Load) requests() float64 { return l.Reads + l.Writes }

func (l *Load) weighted() float64 { return l.requests() + l.ExtraReads }

// Load returns the replica's load. HotKeys is shared: do not modify it.
func (t *Tracker) Load() Load {
	l := t.load.report.Load()
	if l == nil {
		return Load{}
	}
	return l.load
}

// CountRead counts a read that was served; resume is where the next page of a scan begins.
func (t *Tracker) CountRead(c *shard.Command, resume []byte) {
	t.load.reads.Add(1)
	t.countRequest(c, resume)
}

// CountWrite counts a write that was accepted, with the bytes of its command. What ends a part of a transaction was
// counted when the part was prepared.
func (t *Tracker) CountWrite(c *shard.Command, bytes int) {
	if c.Kind == shard.KindResolve || c.Kind == shard.KindFence {
		return
	}
	serial := t.load.writes.Add(1)
	t.load.bytesWritten.Add(uint64(bytes))
	if crossing.IsSampled(serial) {
		t.sampleWrite(c)
	}
	t.countRequest(c, nil)
}

func (t *Tracker) countRequest(c *shard.Command, resume []byte) {
	l := &t.load
	if s := l.sampler.Load(); s != nil && s.ShouldSample() {
		s.Add(splitkey.AccessedKeys(t.ownShare(c), resume))
	}
	if !l.monitored.Load() && l.monitored.CompareAndSwap(false, true) {
		t.m.loadMonitor.add(t)
	}
}

// ownShare returns what this shard has of a batch over several shards. Other commands are returned as they are.
func (t *Tracker) ownShare(c *shard.Command) *shard.Command {
	if c.Kind != shard.KindBatch {
		return c
	}
	own := c.Share(t.replica.Status().Descriptor.Span)
	if len(own.Compares)+len(own.Then)+len(own.Else) == 0 {
		return c // the shard was split a moment ago
	}
	return &shard.Command{Kind: c.Kind, Compares: own.Compares, Then: own.Then, Else: own.Else}
}

// requestCounts are the values of loadCounters at one time.
type requestCounts struct{ reads, writes, bytesWritten, extraReads uint64 }

func (l *loadCounters) counts() requestCounts {
	return requestCounts{reads: l.reads.Load(), writes: l.writes.Load(), bytesWritten: l.bytesWritten.Load(),
		extraReads: l.extraReads.Load()}
}

func (c requestCounts) requests() uint64 { return c.reads + c.writes }

// loadMonitor computes rates from the counters of a store's replicas once a second, and finds the
// split keys of shards with too much load. It looks only at replicas that have requests; while
// there are none it has no timer.
type loadMonitor struct {
	m     *Manager
	limit atomic.Int64 // requests per second that a shard may have; 0: unlimited

	mu      sync.Mutex
	added   []*Tracker // since the last tick
	ticking bool       // a timer is armed, or about to be

	// Owned by the maintenance queue:
	replicas []*monitoredReplica // in order of shard ID
	lastTick time.Duration
	timer    env.Timer // nil until it is armed for the first time
}

const (
	loadInterval = time.Second
	// loadDecay is the time in which the weight of a request falls to 1/e.
	loadDecay = 4 * time.Second
	// Keys are sampled in windows. A shard should be split if each of the last windowsKept
	// windows had too much load, which takes ten seconds. A shorter load would be over before a
	// split and a move of the child could help. The windows begin anew when the span changes, so
	// the effect of a split shows before the next one.
	windowLength = 2 * time.Second
	windowsKept  = 5
	windowsLate  = 3 // the last ones of windowsKept, which are the later half of the time
	// Keys are sampled only for the busiest replicas that this node leads: at most
	// sampledReplicasMax, each with at least sampledRateMin requests per second. That bounds the
	// memory. The windows of one replica take 70 KiB if keys are short, and 0.8 MiB if all
	// requests are for ranges of long keys. Extra reads can double that.
	sampledReplicasMax = 64
	sampledRateMin     = 5.0
	// idleRate is the requests per second below which a replica is not monitored any more.
	idleRate = 0.05
)

// SetSplitLoad sets the requests per second from which on a split is suggested; 0 or less: unlimited.
func (m *Manager) SetSplitLoad(rate int64) { m.loadMonitor.limit.Store(max(rate, 0)) }

// add starts to monitor t. The first request calls it.
func (k *loadMonitor) add(t *Tracker) {
	k.mu.Lock()
	k.added = append(k.added, t)
	start := !k.ticking
	k.ticking = true
	k.mu.Unlock()
	if start {
		k.m.cfg.Queue.Submit(k.start)
	}
}

func (k *loadMonitor) start() {
	k.lastTick = k.m.cfg.Env.Now()
	k.arm()
}

func (k *loadMonitor) arm() {
	if !k.m.closed.Load() {
		k.timer = k.m.cfg.Env.AfterFunc(env.UntilNext(k.m.cfg.Env, loadInterval), k.m.cfg.Queue, k.tick)
	}
}

func (k *loadMonitor) tick() {
	if k.m.closed.Load() {
		return
	}
	now := k.m.cfg.Env.Now()
	passed := now - k.lastTick
	k.lastTick = now
	k.takeAdded()
	for _, w := range k.replicas {
		w.updateRates(passed)
	}
	k.chooseSampled(now)
	all := make([]*Tracker, 0, len(k.replicas))
	for _, w := range k.replicas {
		w.update(now, float64(k.limit.Load()))
		w.t.updateCrossings()
		all = append(all, w.t)
	}
	k.m.measurer.startNext(all)
	if k.removeIdle() {
		k.arm()
	}
}

func (k *loadMonitor) takeAdded() {
	k.mu.Lock()
	added := k.added
	k.added = nil
	k.mu.Unlock()
	for _, t := range added {
		k.replicas = append(k.replicas, &monitoredReplica{t: t, counts: t.load.lastCounts})
	}
	slices.SortFunc(k.replicas, func(a, b *monitoredReplica) int { return cmp.Compare(a.t.shardID, b.t.shardID) })
}

// removeIdle removes the replicas without requests, and reports whether others are left.
func (k *loadMonitor) removeIdle() bool {
	k.replicas = slices.DeleteFunc(k.replicas, func(w *monitoredReplica) bool { return w.stopIfIdle() })
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ticking = len(k.replicas) > 0 || len(k.added) > 0
	return k.ticking
}

// chooseSampled starts to sample keys for the busiest replicas that lead, and stops it for all
// others.
func (k *loadMonitor) chooseSampled(now time.Duration) {
	var busy []*monitoredReplica
	for _, w := range k.replicas {
		if w.load.weighted() >= sampledRateMin && w.t.replica.Status().canSuggestSplit() {
			busy = append(busy, w)
		} else {
			w.stopSampling()
		}
	}
	slices.SortStableFunc(busy, func(a, b *monitoredReplica) int {
		return cmp.Compare(b.load.weighted(), a.load.weighted())
	})
	for i, w := range busy {
		if i < sampledReplicasMax {
			w.startSampling(now)
		} else {
			w.stopSampling()
		}
	}
}

// monitoredReplica is a replica with requests. The maintenance queue owns it.
type monitoredReplica struct {
	t      *Tracker
	counts requestCounts // at the last tick
	load   Load
	extra  recentRates // of extra reads

	// Set while keys are sampled:
	version     uint64 // of the epoch; all below is for its span
	windowStart time.Duration
	before      requestCounts     // at the start of the window
	windows     []window          // complete ones, the oldest first
	hotKeys     []splitkey.HotKey // with their rates in these windows
	sampledRate float64           // of all requests in these windows
	splitKey    []byte            // set if the load is too much and a key is good enough
	refusal     string            // set if the load is too much and no key is good enough: why
}

// window is the sample of a complete window.
type window struct {
	requests, extraReads sampledCount
	length               time.Duration
}

// sampledCount is a number of requests, and a uniform sample of them.
type sampledCount struct {
	count  uint64
	sample []splitkey.Access
}

func (c *sampledCount) appendTo(sample []splitkey.Request, window int) []splitkey.Request {
	for _, a := range c.sample {
		weight := float64(c.count) / float64(len(c.sample))
		sample = append(sample, splitkey.Request{Access: a, Weight: weight, Late: window >= windowsKept-windowsLate})
	}
	return sample
}

// loadReport is what others see of a replica's load. It is immutable.
type loadReport struct {
	load     Load
	version  uint64 // of the epoch; splitKey is for its span
	splitKey []byte
	refusal  string
}

// updateRates computes rates from what was counted since the last tick.
func (w *monitoredReplica) updateRates(passed time.Duration) {
	if passed <= 0 {
		return
	}
	counts := w.t.load.counts()
	weight := 1 - math.Exp(-passed.Seconds()/loadDecay.Seconds())
	follow := func(rate *float64, counts, then uint64) {
		*rate += (float64(counts-then)/passed.Seconds() - *rate) * weight
	}
	follow(&w.load.Reads, counts.reads, w.counts.reads)
	follow(&w.load.Writes, counts.writes, w.counts.writes)
	follow(&w.load.BytesWritten, counts.bytesWritten, w.counts.bytesWritten)
	w.extra.add(float64(counts.extraReads-w.counts.extraReads) / passed.Seconds())
	w.load.ExtraReads = w.extra.median()
	w.counts = counts
}

// startSampling starts to sample keys, unless that is under way for the current span.
func (w *monitoredReplica) startSampling(now time.Duration) {
	l := &w.t.load
	version := w.t.replica.Status().Descriptor.Epoch.Version
	if l.sampler.Load() != nil && w.version == version {
		return
	}
	w.stopSampling()
	w.version, w.windowStart, w.before = version, now, w.counts
	seed := w.t.m.cfg.Env.Uint64()
	l.sampler.Store(splitkey.NewSampler(seed))
	l.extraSampler.Store(splitkey.NewSampler(^seed))
}

// stopSampling also discards the samples and the split key.
func (w *monitoredReplica) stopSampling() {
	w.t.load.sampler.Store(nil)
	w.t.load.extraSampler.Store(nil)
	w.windows, w.splitKey, w.refusal, w.hotKeys = nil, nil, "", nil
}

// update ends the window when its time is over, and publishes the report.
func (w *monitoredReplica) update(now time.Duration, limit float64) {
	if s := w.t.load.sampler.Load(); s != nil && now-w.windowStart >= windowLength {
		w.endWindow(s, now)
		w.evaluate(limit)
	}
	w.load.HotKeys = w.currentHotKeys()
	w.t.load.report.Store(&loadReport{load: w.load, version: w.version, splitKey: w.splitKey, refusal: w.refusal})
}

// currentHotKeys gives each hot key its fraction of the current rate. The windows and the rate average over different
// times, so two keys would otherwise have 190 of a shard's 143 requests per second while the load changes.
func (w *monitoredReplica) currentHotKeys() []splitkey.HotKey {
	hot := slices.Clone(w.hotKeys)
	for i := 0; i < len(hot) && w.sampledRate > 0; i++ {
		hot[i].PerSecond *= w.load.requests() / w.sampledRate
	}
	return hot
}

// endWindow ends the window and begins the next one.
func (w *monitoredReplica) endWindow(s *splitkey.Sampler, now time.Duration) {
	var x window // reuses the memory of the oldest window
	if len(w.windows) == windowsKept {
		x = w.windows[0]
		w.windows = w.windows[:copy(w.windows, w.windows[1:])]
	}
	extra := w.t.load.extraSampler.Load()
	x.requests = sampledCount{w.counts.requests() - w.before.requests(), s.NextWindow(x.requests.sample)}
	x.extraReads = sampledCount{w.counts.extraReads - w.before.extraReads, extra.NextWindow(x.extraReads.sample)}
	x.length = now - w.windowStart
	w.windows = append(w.windows, x)
	w.windowStart, w.before = now, w.counts
}

// evaluate finds the hot keys, and the split key if the load was too much in all windows.
func (w *monitoredReplica) evaluate(limit float64) {
	sample, seconds := w.mergedSample()
	w.hotKeys, w.sampledRate = splitkey.HotKeys(sample, seconds), 0
	for i := range w.windows {
		w.sampledRate += float64(w.windows[i].requests.count) / seconds
	}
	before := w.splitKey != nil || w.refusal != ""
	w.splitKey, w.refusal = nil, ""
	if limit > 0 && len(w.windows) == windowsKept && w.lowestRate() >= limit {
		for i := range w.windows {
			sample = w.windows[i].extraReads.appendTo(sample, i)
		}
		key, refusal := splitkey.ByLoad(sample, w.t.replica.Status().Descriptor.Span)
		w.splitKey, w.refusal = bytes.Clone(key), refusal // the windows' memory is reused
		if !before {
			w.t.m.cfg.Logger.Info("a shard is busy enough to be split if CPU is its bottleneck", "shard", uint64(w.t.shardID), "requests_per_second", int(w.load.requests()),
				"extra_reads_per_second", int(w.load.ExtraReads), "splittable", key != nil)
		}
	}
}

// mergedSample returns the samples of all complete windows in order of start, and how long the
// windows took.
func (w *monitoredReplica) mergedSample() (sample []splitkey.Request, seconds float64) {
	sample = make([]splitkey.Request, 0, windowsKept*splitkey.SampleSize)
	for i := range w.windows {
		x := &w.windows[i]
		seconds += x.length.Seconds()
		sample = x.requests.appendTo(sample, i)
	}
	// The users of the sample sort it again, which is cheap if it is sorted.
	slices.SortFunc(sample, func(a, b splitkey.Request) int { return bytes.Compare(a.Start, b.Start) })
	return sample, seconds
}

// lowestRate returns the requests per second of the window with the fewest, including extra reads.
func (w *monitoredReplica) lowestRate() float64 {
	lowest := math.Inf(1)
	for i := range w.windows {
		x := &w.windows[i]
		lowest = min(lowest, float64(x.requests.count+x.extraReads.count)/x.length.Seconds())
	}
	return lowest
}

// stopIfIdle ends the monitoring of a replica without requests, and reports whether it did.
func (w *monitoredReplica) stopIfIdle() bool {
	if w.load.requests() >= idleRate && !w.t.replica.Status().Stopped {
		return false
	}
	w.stopSampling()
	l := &w.t.load
	l.lastCounts = w.counts // requests since then count when monitoring begins again
	l.report.Store(nil)
	l.monitored.Store(false)
	return true
}
