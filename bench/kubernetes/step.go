package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	// graceTime is how long after the end of a step its writes may begin.
	graceTime = time.Second
	// hopelessDelay ends a step of a search: a write that was due so long ago has not begun.
	hopelessDelay  = 2 * time.Second
	reportInterval = 100 * time.Millisecond
)

// step is the load of one number of nodes: a whole run, or a step of the search for the limit. Times are by the run's clock.
type step struct {
	*run
	nodes             int
	schedule          schedule
	measureStart, end time.Duration
	watches           []*watch
	watchesOf         [][]*watch    // by apiserver, in the order of run.watchedBy
	loadEnded         chan struct{} // closed when all writes and reads have ended
	begun             atomic.Uint64 // writes of the schedule that were handed to a writer

	// Of the measured time:
	writes, leaseUpdates, lag bench.Histogram
	lists, counts, pages      bench.Histogram
	slowWrites, slowEvents    atomic.Uint64 // at or above the threshold
	listsFellBack             atomic.Uint64
	lastAnswer                atomic.Int64
	periods                   periods
	passes                    passes

	// Of the warmup, too:
	findings                         findings
	overtaken                        atomic.Uint64 // writes that were due while their slot's last one was under way
	watchesResumed, watchesCompacted atomic.Uint64
	watchError                       atomic.Pointer[error] // the last one
	compactions, compactionsSkipped  atomic.Uint64
	eventsExpired                    atomic.Uint64
	bulkReads                        bench.Histogram
	bulkRefused                      atomic.Uint64
}

// runStep preloads the store for a number of nodes, runs their load, and checks the watches.
func (r *run) runStep(ctx context.Context, nodes int) (*Report, error) {
	if err := r.preload(ctx, nodes); err != nil {
		return nil, fmt.Errorf("loading the objects of %s nodes: %w", words.Count(uint64(nodes)), err)
	}
	s := &step{run: r, nodes: nodes, loadEnded: make(chan struct{})}
	r.retries.Store(0)
	s.periods.open.Store(&openPeriod{})
	closeWatches, err := s.openWatches(ctx)
	defer closeWatches()
	if err != nil {
		return nil, fmt.Errorf("opening the watches: %w", err)
	}
	if s.Ready != nil {
		s.Ready()
	}
	ended := s.load(ctx)
	s.periods.closeDue(&s.Config, ended-s.measureStart)
	if ctx.Err() == nil {
		s.check(ctx, closeWatches)
	}
	closeWatches()
	return s.newReport(ended, ctx.Err() != nil), nil
}

// openWatches returns when the store has created all watches. The caller calls closeAll, also after an error.
func (s *step) openWatches(ctx context.Context) (closeAll func(), err error) {
	closeAll = func() {
		for _, w := range s.watches {
			w.close()
		}
	}
	revision, err := s.admin.revision(ctx, s.collections[leases])
	if err != nil {
		return closeAll, err
	}
	s.watchesOf = make([][]*watch, len(s.apiservers))
	for i, a := range s.apiservers {
		for j, c := range s.watchedBy(i) {
			w := s.newWatch(a.clients[j], i, c, revision)
			s.watches, s.watchesOf[i] = append(s.watches, w), append(s.watchesOf[i], w)
			w.open(ctx)
		}
	}
	timeout := time.After(s.Timeout)
	for _, w := range s.watches {
		select {
		case <-w.created:
		case <-ctx.Done():
			return closeAll, ctx.Err()
		case <-timeout:
			if last := s.watchError.Load(); last != nil {
				return closeAll, *last
			}
			return closeAll, errors.New("no response in time (--timeout)")
		}
	}
	return closeAll, nil
}

// load writes and reads until the step ends, and returns when that was. It waits for the requests that are under way then.
func (s *step) load(ctx context.Context) (ended time.Duration) {
	defer close(s.loadEnded)
	s.schedule = s.newSchedule(s.now(), s.nodes)
	s.measureStart = s.schedule.start + s.Warmup
	s.end = s.measureStart + s.Duration
	s.lastAnswer.Store(int64(s.measureStart))

	var working sync.WaitGroup
	defer working.Wait()
	loading, stop := context.WithCancel(ctx)
	defer stop()
	dispatched := s.startWriters(loading, &working)
	s.startReaders(ctx, loading, &working)

	ticker := time.NewTicker(reportInterval)
	defer ticker.Stop()
	for s.report(s.progress()); !s.FindLimit || !s.isHopeless(); s.report(s.progress()) {
		select {
		case <-ticker.C:
			s.periods.closeDue(&s.Config, s.now()-s.measureStart)
		case <-s.Stop:
			return min(s.now(), s.end)
		case <-dispatched:
			return min(s.now(), s.end)
		}
	}
	return min(s.now(), s.end)
}

// startWriters starts a fixed number of writers. While all are busy, writes that are due wait in the schedule, which takes
// no memory. The channel is closed at the end of the step, or of loading.
func (s *step) startWriters(loading context.Context, working *sync.WaitGroup) <-chan struct{} {
	due, dispatched := make(chan dueWrite), make(chan struct{})
	// A write that is cancelled could take effect after the keys are removed.
	writing := context.WithoutCancel(loading)
	for range writersPerAPIServer {
		for _, a := range s.apiservers[:s.APIServers] {
			working.Go(func() {
				w := writer{apiserver: a}
				for d := range due {
					s.write(writing, &w, d)
				}
			})
		}
	}
	working.Go(func() {
		defer close(dispatched)
		defer close(due)
		s.dispatch(loading, due)
	})
	return dispatched
}

func (s *step) dispatch(ctx context.Context, due chan<- dueWrite) {
	ctx, cancel := context.WithTimeout(ctx, s.end+graceTime-s.now())
	defer cancel()
	for i := range s.schedule.dueBefore(s.end) {
		w := s.schedule.write(i)
		if wait := w.at - s.now(); wait > 0 && !bench.Sleep(ctx, wait) {
			return
		}
		select {
		case due <- w:
			s.begun.Add(1)
		case <-ctx.Done():
			return
		}
	}
	bench.Sleep(ctx, s.end-s.now())
}

func (s *step) write(ctx context.Context, w *writer, due dueWrite) {
	c := s.collections[due.resource]
	slot := &c.slots[due.slot]
	if !slot.mu.TryLock() {
		s.overtaken.Add(1)
		return
	}
	defer slot.mu.Unlock()
	err := w.writeNext(ctx, c, due.slot)
	now := s.now()
	switch _, conflict := errors.AsType[*conflictError](err); {
	case conflict:
		s.findings.add(wrongAnswer, 1, "%v", err)
	case err != nil:
		s.failed("a write: %v", err)
	case now >= s.measureStart:
		s.writes.Record(now - due.at)
		s.answered(Write, now-due.at)
		s.periods.open.Load().writes.Record(now - due.at)
		s.lastAnswer.Store(int64(now))
		if due.resource == leases {
			s.leaseUpdates.Record(now - due.at)
		}
		if now-due.at >= s.Threshold {
			s.slowWrites.Add(1)
		}
	}
}

// startReaders starts all that is no write. No request begins after loading has ended, and only reads of everything and
// passes are cancelled then.
func (s *step) startReaders(ctx, loading context.Context, working *sync.WaitGroup) {
	every := func(first, period time.Duration, do func() error) {
		working.Go(func() {
			for at := first; bench.Sleep(loading, at-s.now()) && loading.Err() == nil; at = max(at+period, s.now()) {
				if err := do(); err != nil && ctx.Err() == nil {
					s.failed("%v", err)
				}
			}
		})
	}
	var watches []*watch // the busy ones
	for i, own := range s.watchesOf[:s.APIServers] {
		watches = append(watches, own[:s.written()]...)
		if quiet, next := own[s.written():], 0; len(quiet) > 0 {
			period := s.Interval / listsPerInterval
			every(s.schedule.start+period*time.Duration(i)/time.Duration(s.APIServers), period, func() error {
				next++
				return s.consistentList(ctx, quiet[next%len(quiet)])
			})
		}
		if s.since134() {
			working.Go(func() { s.makePasses(ctx, loading, i) })
		}
	}
	for i, w := range watches {
		offset := s.Interval * time.Duration(i) / time.Duration(len(watches))
		every(s.schedule.start+offset/listsPerInterval, s.Interval/listsPerInterval, func() error { return s.consistentList(ctx, w) })
		if s.since134() && w.checker.resource != events { // the watch cache counts and pages all others
			continue
		}
		every(s.schedule.start+offset, s.Interval, func() error { return s.countAndList(ctx, w.apiserver, w.checker.collection) })
	}
	if s.Compaction != CompactNever {
		for _, a := range s.apiservers[:s.APIServers] {
			every(a.compactor.at+s.CompactInterval, s.CompactInterval, func() error { return s.compact(context.WithoutCancel(ctx), a) })
		}
	}
	for i := range s.CountsAtOnce + s.ListsAtOnce {
		working.Go(func() { s.readEverything(loading, s.bulkClients[i%len(s.bulkClients)], i < s.CountsAtOnce) })
	}
}

// record notes the latency of a read that has just ended, unless this is still the warmup.
func (s *step) record(kind Request, h *bench.Histogram, began time.Duration) {
	if now := s.now(); now >= s.measureStart {
		latency := now - began
		h.Record(latency)
		s.answered(kind, latency)
	}
}

func (s *step) recordEvent(sentAt, now time.Duration) {
	if now >= s.measureStart {
		s.lag.Record(now - sentAt)
		s.periods.open.Load().lag.Record(now - sentAt)
		if now-sentAt >= s.Threshold {
			s.slowEvents.Add(1)
		}
	}
}

// isHopeless reports whether the step will not be within the limit, whatever follows.
func (s *step) isHopeless() bool {
	onePercent := (s.schedule.dueBefore(s.end) - s.schedule.dueBefore(s.measureStart)) / 100
	return s.slowWrites.Load() > onePercent || s.slowEvents.Load() > onePercent*uint64(s.APIServers) ||
		s.begun.Load() < s.schedule.dueBefore(min(s.now()-hopelessDelay-s.Threshold, s.end)) ||
		s.findings.counts() != [findingCount]uint64{}
}

// check waits until the watches have all events, closes them, and compares them and the counts with the writes.
func (s *step) check(ctx context.Context, closeWatches func()) {
	s.report(Progress{Phase: Checking, Nodes: s.nodes})
	failed := func(err error) {
		if ctx.Err() == nil {
			s.failed("the last check: %v", err)
		}
	}
	revision, err := s.admin.revision(ctx, s.collections[leases])
	if err != nil {
		failed(err)
		return
	}
	complete := make([]bool, len(s.watches))
	var draining sync.WaitGroup
	for i, w := range s.watches {
		draining.Go(func() { complete[i] = w.drain(ctx, revision) })
	}
	draining.Wait()
	closeWatches()
	for i, w := range s.watches {
		if complete[i] {
			w.checker.finish()
		}
	}
	for _, c := range s.collections[:s.written()] {
		if c.resource == events {
			continue
		}
		count, err := s.admin.count(ctx, s.forChore(), c.keyRange)
		if err != nil {
			failed(err)
			return
		}
		least, most := c.countBounds()
		s.checkCount(c, count, least, most)
	}
}
