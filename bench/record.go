package bench

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/kiloraft/kiloraft/client"
)

const (
	maxLatency        = 10 * time.Minute // longer latencies are recorded as this
	significantDigits = 3
	// maxRecorders bounds the memory for buffers. More clients than that share recorders.
	maxRecorders = 8
	// recorderEntries is so small that a flush delays a client by a few microseconds.
	recorderEntries = 128
)

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, maxLatency.Microseconds(), significantDigits)
}

func recordLatency(h *hdrhistogram.Histogram, d time.Duration) {
	// An error means that a value is out of bounds, and this one is not.
	_ = h.RecordValue(min(max(d.Microseconds(), 1), maxLatency.Microseconds()))
}

// outcome is the result of an operation.
type outcome struct {
	kind     Op
	key      uint64 // the number of one of its keys
	rows     uint64
	missing  uint64 // keys that had no value
	attempts uint64 // of a Txn
	err      error
}

// entry is an operation that has ended after the warmup.
type entry struct {
	outcome
	ended     time.Duration // since the start of the measured phase
	latency   time.Duration // from when it was due
	fromSend  time.Duration
	overslept time.Duration // by its client, which was free when it was due
}

// recorder buffers the operations of some of the clients, so that they rarely take the lock of records.
type recorder struct {
	records *records
	mu      struct {
		sync.Mutex
		entries []entry
	}
}

func (r *recorder) record(e *entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.entries = append(r.mu.entries, *e); len(r.mu.entries) == recorderEntries {
		r.flushLocked()
	}
}

func (r *recorder) flushLocked() {
	r.records.mu.Lock()
	defer r.records.mu.Unlock()
	for i := range r.mu.entries {
		r.records.add(&r.mu.entries[i])
	}
	r.mu.entries = r.mu.entries[:0]
}

// tally counts operations.
type tally struct {
	latency     *hdrhistogram.Histogram // µs
	ops, errors uint64
}

// records holds all that a run has recorded.
//
// An operation counts if it ends in the measured phase, whenever it was due. One that ends later adds nothing to the
// throughput. Its latency and its error do count, or a hang at the end of the run would not show.
type records struct {
	duration  time.Duration
	openLoop  bool
	recorders []*recorder
	latencies [opCount]*hdrhistogram.Histogram // up to the last call of takeRecent, whose caller owns them

	mu                      sync.Mutex     // guards the rest while clients run
	kinds                   [opCount]tally // with the latencies since the last call of takeRecent
	recentOps               uint64
	texts                   errorTexts
	ops, errors, endedLate  uint64
	rows, missing, attempts uint64
	fromSend, overslept     *hdrhistogram.Histogram // of an open loop
	clientTime              time.Duration           // for which clients have waited for answers
	series                  series
	keys                    keySample
}

func newRecords(c *Config) *records {
	r := &records{duration: c.Duration, openLoop: c.Rate > 0, fromSend: newHistogram(), overslept: newHistogram()}
	for range min(c.Clients, maxRecorders) {
		r.recorders = append(r.recorders, &recorder{records: r})
	}
	for op, weight := range c.mix() {
		if weight > 0 {
			r.kinds[op].latency, r.latencies[op] = newHistogram(), newHistogram()
		}
	}
	return r
}

// add counts an operation. The lock is held.
func (r *records) add(e *entry) {
	kind, inTime := &r.kinds[e.kind], e.ended < r.duration
	if inTime {
		r.series.add(e)
		r.clientTime += min(e.fromSend, e.ended)
	} else {
		r.endedLate++
	}
	if e.err != nil {
		kind.errors++
		r.errors++
		r.texts.add(e.err)
		return
	}
	recordLatency(kind.latency, e.latency)
	if r.openLoop {
		recordLatency(r.fromSend, e.fromSend)
		recordLatency(r.overslept, e.overslept)
	}
	if !inTime {
		return
	}
	r.keys.add(e.key)
	kind.ops++
	r.recentOps++
	r.ops++
	r.rows += e.rows
	r.missing += e.missing
	r.attempts += e.attempts
}

// fail counts errors that belong to no operation. All clients have finished.
func (r *records) fail(count int, err error) {
	r.errors += uint64(count)
	r.texts.add(err)
}

// flush adds what the recorders have buffered.
func (r *records) flush() {
	for _, one := range r.recorders {
		one.mu.Lock()
		one.flushLocked()
		one.mu.Unlock()
	}
}

// takeRecent returns the operations since its last call, with the errors of the whole run, and all operations so far.
// Under the lock it only swaps pointers: merging histograms there would delay clients, which shows in the latencies.
func (r *records) takeRecent() (recent tally, ops uint64) {
	r.flush()
	var swapped [opCount]*hdrhistogram.Histogram
	for op, all := range r.latencies {
		if all != nil {
			swapped[op] = newHistogram()
		}
	}
	r.mu.Lock()
	for op := range swapped {
		swapped[op], r.kinds[op].latency = r.kinds[op].latency, swapped[op]
	}
	recent, ops = tally{ops: r.recentOps, errors: r.errors}, r.ops
	r.recentOps = 0
	r.mu.Unlock()
	recent.latency = newHistogram()
	for op, h := range swapped {
		if h != nil {
			recent.latency.Merge(h)
			r.latencies[op].Merge(h)
		}
	}
	return recent, ops
}

// maxErrorTexts is the number of different errors in a report.
const maxErrorTexts = 5

// errorTexts has the texts of the first maxErrorTexts different errors.
type errorTexts []string

func (e *errorTexts) add(err error) {
	if len(*e) == maxErrorTexts {
		return
	}
	if named, ok := errors.AsType[*client.OpError](err); ok {
		err = named.Err // without the key, by which errors would differ
	}
	text := strings.Replace(err.Error(), context.DeadlineExceeded.Error(), "timed out", 1)
	if !slices.Contains(*e, text) {
		*e = append(*e, text)
	}
}
