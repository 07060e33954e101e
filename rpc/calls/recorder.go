package calls

import (
	"context"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/rpc/tracing"
)

const (
	stripesMax = 16
	// A stripe gives up the prefixes of new rows when it is half full, and their callers when it is nearly full. Its
	// last rows are for calls that are slow or large.
	stripeRowsMax  = 2048
	reservedRows   = 128
	largeCallBytes = 1 << 20
	// sourcePrefixesMax keeps one caller with many prefixes from filling a stripe.
	sourcePrefixesMax = 256
)

// Config configures a Recorder.
type Config struct {
	Log *slog.Logger
	// Slow returns the time from which a call is logged; 0: none is. Rotate calls it.
	Slow func() time.Duration
	// DebugKeys lets lines have keys while the log is at the debug level. Spans never have any.
	DebugKeys bool
	Spans     *tracing.Exporter // nil: none are made
}

// Recorder takes the records of one node. It is safe for concurrent use.
type Recorder struct {
	cfg Config
	// These are copies, because to ask for them would take a fifth of a record's time.
	threshold atomic.Int64 // a time.Duration
	logsAll   atomic.Bool

	stripes []stripe
	// nearby has pointers to the stripes. A Pool usually returns what the same core has put, so cores keep apart.
	nearby   sync.Pool
	watching sync.Map // has each *Record with watches
	slow     atomic.Uint64
	lines    lineLimiter
	windows  windows
}

// stripe has some of the calls since the last Rotate.
type stripe struct {
	mu       sync.Mutex
	rows     table
	prefixes map[source]int // the number of its rows
	// A connection's calls end in bursts. To compare a key with the last one is cheaper than to hash it.
	lastCaller source
	lastPrefix []byte
	last       *sums
	latencies  Latencies
}

// Latencies counts calls for keys by the buckets of package traffic. Failed calls count, too.
type Latencies struct{ Reads, Writes [traffic.Buckets]uint32 }

// Add adds the counts of more.
func (l *Latencies) Add(more *Latencies) {
	for i := range traffic.Buckets {
		l.Reads[i] += more.Reads[i]
		l.Writes[i] += more.Writes[i]
	}
}

// NewRecorder returns a recorder, whose Rotate the caller calls every few seconds.
func NewRecorder(cfg Config) *Recorder {
	r := &Recorder{cfg: cfg, stripes: make([]stripe, min(runtime.GOMAXPROCS(0), stripesMax))}
	var next atomic.Uint64
	r.nearby.New = func() any { return &r.stripes[next.Add(1)%uint64(len(r.stripes))] }
	r.windows.begin(Now())
	r.readSettings()
	return r
}

func (r *Recorder) readSettings() {
	r.threshold.Store(int64(r.cfg.Slow()))
	r.logsAll.Store(r.cfg.Log.Enabled(context.Background(), slog.LevelDebug))
}

// add adds to a row, and to the latencies unless access is 0.
func (r *Recorder) add(caller source, prefix []byte, more *sums, access auth.Access) {
	s := r.nearby.Get().(*stripe)
	r.nearby.Put(s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.row(caller, prefix, more).add(more)
	switch bucket := traffic.BucketOf(more.longest); {
	case access == auth.Read:
		s.latencies.Reads[bucket] += uint32(more.calls)
	case access != 0:
		s.latencies.Writes[bucket] += uint32(more.calls)
	}
}

// row returns the row to which some calls are to be added.
func (s *stripe) row(caller source, prefix []byte, calls *sums) *sums {
	if s.last != nil && s.lastCaller == caller && string(s.lastPrefix) == string(prefix) {
		return s.last
	}
	if row := s.rows[rowKey{caller, string(prefix)}]; row != nil {
		s.last, s.lastCaller, s.lastPrefix = row, caller, append(s.lastPrefix[:0], prefix...)
		return row
	}
	if s.rows == nil {
		s.rows, s.prefixes = table{}, map[source]int{}
	}
	key := rowKey{caller, others}
	rowsWithPrefix := stripeRowsMax / 2
	if calls.longest >= slowCall || calls.unread > 0 || calls.requestBytes+calls.responseBytes >= largeCallBytes {
		rowsWithPrefix = stripeRowsMax - 1
	}
	switch {
	case len(s.rows) < rowsWithPrefix && s.prefixes[caller] < sourcePrefixesMax:
		key.prefix = string(prefix)
		s.prefixes[caller]++
	case len(s.rows) >= stripeRowsMax-reservedRows && s.rows[key] == nil:
		key = otherCallers
	}
	return s.rows.row(key)
}

// take empties the stripe, and adds its latencies to sum.
func (s *stripe) take(sum *Latencies) table {
	s.mu.Lock()
	defer s.mu.Unlock()
	rows := s.rows
	sum.Add(&s.latencies)
	s.rows, s.prefixes, s.last = nil, nil, nil
	s.latencies = Latencies{}
	return rows
}

// eachWatching calls visit for each record with watches, under its lock.
func (r *Recorder) eachWatching(visit func(*Record)) {
	for key := range r.watching.Range {
		record := key.(*Record)
		record.mu.Lock()
		visit(record)
		record.mu.Unlock()
	}
}

// openWatches returns a table of the watches that are open now.
func (r *Recorder) openWatches() table {
	var s stripe // for its bounds
	r.eachWatching(func(record *Record) {
		caller, unread := record.source(), record.unreadLocked()
		for prefix, n := range record.watched {
			open := &sums{watches: uint64(n), unread: unread}
			s.row(caller, []byte(prefix), open).add(open)
		}
	})
	s.rows.foldIDs(func(*sums) bool { return true })
	return s.rows
}

// Watches returns how many watches of a method are open, and how many of these wait for their client to read.
func (r *Recorder) Watches(method string) (open, unread int) {
	r.eachWatching(func(record *Record) {
		if record.method != method {
			return
		}
		open += len(record.watches)
		if record.unreadLocked() > 0 {
			unread += len(record.watches)
		}
	})
	return open, unread
}

// SlowCalls returns how many calls were slow enough for the log, with those that it has omitted.
func (r *Recorder) SlowCalls() uint64 { return r.slow.Load() }
