package bench

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/kiloraft/kiloraft/client"
)

const (
	maxLatency        = 10 * time.Minute // longer latencies are recorded as this
	significantDigits = 3
	// maxRecorders bounds the memory for histograms. More clients than that share recorders.
	maxRecorders = 8
)

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, maxLatency.Microseconds(), significantDigits)
}

// tally counts the operations of some clients during some time.
type tally struct {
	latency           *hdrhistogram.Histogram // µs
	puts, gets, scans uint64
	transfers, txns   uint64
	attempts          uint64 // of txns
	rows, missing     uint64
	errors            uint64
}

func newTally() *tally { return &tally{latency: newHistogram()} }

// ops returns the number of operations without an error.
func (t *tally) ops() uint64 { return t.puts + t.gets + t.scans + t.transfers + t.txns }

// keysPut returns the number of keys that the operations have written.
func (t *tally) keysPut() uint64 { return t.puts + 2*t.transfers + txnWrites*t.txns }

// add adds o to t, and resets o.
func (t *tally) add(o *tally) {
	t.latency.Merge(o.latency)
	t.puts += o.puts
	t.gets += o.gets
	t.scans += o.scans
	t.transfers += o.transfers
	t.txns += o.txns
	t.attempts += o.attempts
	t.rows += o.rows
	t.missing += o.missing
	t.errors += o.errors
	o.latency.Reset()
	*o = tally{latency: o.latency}
}

// recorder records the operations of some of the clients.
type recorder struct {
	mu struct {
		sync.Mutex
		current *tally // since the last swap
	}
	spare *tally // empty; owned by the caller of swap
}

func newRecorder() *recorder {
	r := &recorder{spare: newTally()}
	r.mu.current = newTally()
	return r
}

// swap returns what was recorded since the last swap. Under the lock it only swaps pointers:
// merging histograms there would delay clients, which shows in the latencies. The caller owns the
// result until the next swap, and must have reset it by then.
func (r *recorder) swap() *tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.current, r.spare = r.spare, r.mu.current
	return r.spare
}

// outcome is the result of an operation.
type outcome struct {
	kind     Workload // Put, Get, Scan, Transfer or Txn
	latency  time.Duration
	rows     uint64
	missing  uint64 // keys that had no value
	attempts uint64 // of a Txn
	err      error
}

func (r *recorder) record(o outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.mu.current
	if o.err != nil {
		t.errors++
		return
	}
	switch o.kind {
	case Put:
		t.puts++
	case Get:
		t.gets++
	case Scan:
		t.scans++
	case Transfer:
		t.transfers++
	case Txn:
		t.txns++
	}
	t.attempts += o.attempts
	t.rows += o.rows
	t.missing += o.missing
	recordLatency(t.latency, o.latency)
}

func recordLatency(h *hdrhistogram.Histogram, d time.Duration) {
	// An error means that a value is out of bounds, and this one is not.
	_ = h.RecordValue(min(max(d.Microseconds(), 1), maxLatency.Microseconds()))
}

// records holds all that a run has recorded. Only one goroutine at a time may call collect.
type records struct {
	recorders []*recorder
	total     *tally
	errors    errorTexts
}

func newRecords(clients int) *records {
	r := &records{total: newTally()}
	for range min(clients, maxRecorders) {
		r.recorders = append(r.recorders, newRecorder())
	}
	return r
}

// collect adds what was recorded since the last call to total, and also returns it.
func (r *records) collect() (recent *tally) {
	recent = newTally()
	for _, one := range r.recorders {
		recent.add(one.swap())
	}
	kept := newHistogram()
	kept.Merge(recent.latency)
	whole := *recent
	r.total.add(recent)
	whole.latency = kept
	return &whole
}

// maxErrorTexts is the number of different errors in a report.
const maxErrorTexts = 5

// errorTexts keeps the texts of the first maxErrorTexts different errors.
type errorTexts struct {
	mu struct {
		sync.Mutex
		texts []string
	}
}

func (e *errorTexts) add(err error) {
	var named *client.OpError
	if errors.As(err, &named) {
		err = named.Err // without the key, by which errors would differ
	}
	text := strings.Replace(err.Error(), context.DeadlineExceeded.Error(), "timed out", 1)
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.mu.texts) >= maxErrorTexts {
		return
	}
	for _, t := range e.mu.texts {
		if t == text {
			return
		}
	}
	e.mu.texts = append(e.mu.texts, text)
}

func (e *errorTexts) list() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return append([]string{}, e.mu.texts...)
}
