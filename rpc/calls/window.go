package calls

import (
	"slices"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

const (
	// Kept is how far back a node remembers its callers.
	Kept = time.Hour
	// recentTime is what a question for the present covers.
	recentTime = 20 * time.Second
	// watchesInterval is the time between two counts of the open watches for the table of a minute.
	watchesInterval = 10 * time.Second

	rowsMax       = 512 // of a recent table, and of an answer
	minuteRowsMax = 48
)

// window is the calls that have ended from began until the next window.
type window struct {
	began time.Duration
	rows  table
}

// windows has the past twice: the last seconds in detail, and the largest rows of each minute. The last element of
// each list is still open. The open minute lacks the open recent window.
type windows struct {
	mu              sync.Mutex
	recent, minutes []window
	latencies       Latencies // since the last Rotate
	watchesDue      time.Duration
}

func (w *windows) begin(now time.Duration) {
	w.recent, w.minutes = []window{{now, table{}}}, []window{{now, table{}}}
}

// since returns the windows that end after a time.
func since(all []window, start time.Duration) []window {
	for len(all) > 1 && all[1].began <= start {
		all = all[1:]
	}
	return all
}

// collectLocked moves the stripes into the open recent window, and returns its rows.
func (r *Recorder) collectLocked() table {
	w := &r.windows
	open := &w.recent[len(w.recent)-1]
	for i := range r.stripes {
		open.rows.merge(r.stripes[i].take(&w.latencies))
	}
	open.rows = open.rows.trimmed(rowsMax)
	return open.rows
}

// Rotate begins a new window, and returns the latencies since its last call.
func (r *Recorder) Rotate() Latencies {
	r.readSettings()
	return r.rotate(Now())
}

func (r *Recorder) rotate(now time.Duration) Latencies {
	w := &r.windows
	w.mu.Lock()
	defer w.mu.Unlock()
	minute := &w.minutes[len(w.minutes)-1]
	minute.rows.merge(r.collectLocked())
	if now >= w.watchesDue {
		minute.rows.merge(r.openWatches())
		w.watchesDue = now + watchesInterval
	}
	minute.rows = minute.rows.trimmed(rowsMax)
	if now-minute.began >= time.Minute {
		minute.rows = minute.rows.trimmed(minuteRowsMax)
		w.minutes = slices.Concat(since(w.minutes, now-Kept), []window{{now, table{}}})
	}
	w.recent = slices.Concat(since(w.recent, now-recentTime), []window{{now, table{}}})
	latencies := w.latencies
	w.latencies = Latencies{}
	return latencies
}

// Callers returns the node's rows for at least the last length of time, as far as it remembers, in no order.
func (r *Recorder) Callers(length time.Duration) *pb.CallersResponse { return r.callers(Now(), length) }

func (r *Recorder) callers(now, length time.Duration) *pb.CallersResponse {
	w := &r.windows
	w.mu.Lock()
	defer w.mu.Unlock()
	sum, newest := table{}, r.collectLocked()
	covered := since(w.recent, now-recentTime)
	if length > recentTime {
		covered = since(w.minutes, now-length)
		sum.merge(newest)
	}
	for _, one := range covered {
		sum.merge(one.rows)
	}
	sum.merge(r.openWatches())
	sum.foldIDs(func(s *sums) bool { return s.watches == 0 }) // the watches of different times must not add up
	answer := &pb.CallersResponse{WindowSeconds: uint32((now - covered[0].began).Round(time.Second).Seconds())}
	for key, s := range sum.trimmed(rowsMax) {
		answer.Callers = append(answer.Callers, describeRow(key, s))
	}
	return answer
}
