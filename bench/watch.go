package bench

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// NextEvents waits for the next events of a watch, and appends their revisions to a list.
type NextEvents func(revisions []shard.Revision) ([]shard.Revision, error)

// WatchClient is what Watch needs of the client of another store.
type WatchClient interface {
	// OpenWatch returns when the store serves a watch of the options' key or range. The watch ends with ctx.
	OpenWatch(ctx context.Context, o client.WatchOptions) (NextEvents, error)
}

// watchLibrary is the part of *client.Client that only Watch uses.
type watchLibrary interface {
	Watch(ctx context.Context, o client.WatchOptions) (*client.Watcher, error)
}

// libraryWatches skips the events of keys that the run does not own.
type libraryWatches struct {
	watchLibrary
	config *Config
}

func (l libraryWatches) OpenWatch(ctx context.Context, o client.WatchOptions) (NextEvents, error) {
	w, err := l.Watch(ctx, o)
	if err == nil {
		_, err = w.RequestProgress(ctx)
	}
	if err == nil {
		_, err = w.Next()
	}
	return func(revisions []shard.Revision) ([]shard.Revision, error) {
		res, err := w.Next()
		for i := range res.Events {
			if e := &res.Events[i]; len(e.Key) == l.config.keyBytes() { // see Config.Owns
				revisions = append(revisions, e.Revision)
			}
		}
		return revisions, err
	}, err
}

// watchClient returns nil if a client cannot watch.
func watchClient(store Client, c *Config) WatchClient {
	if l, ok := store.(watchLibrary); ok {
		return libraryWatches{l, c}
	}
	w, _ := store.(WatchClient)
	return w
}

// OpenWatches opens the watches of the workload Watch, with a client that supports it. They end with ctx, which the
// caller cancels also after an error.
func OpenWatches(ctx context.Context, store Client, c *Config) ([]NextEvents, error) {
	const workers = 64
	ctx, cancel := context.WithCancelCause(ctx)
	timedOut := func() { cancel(context.DeadlineExceeded) }
	all := make([]NextEvents, c.Watchers)
	var opening sync.WaitGroup
	for first := range workers {
		opening.Go(func() {
			for i := first; i < len(all) && ctx.Err() == nil; i += workers {
				var o client.WatchOptions
				if c.WatchKeys {
					o.Key = newKeyBuilder(c).key(uint64(i) % c.Keys)
				} else {
					o.Start, o.End = c.Range()
				}
				timeout := time.AfterFunc(c.Timeout, timedOut)
				var err error
				if all[i], err = watchClient(store, c).OpenWatch(ctx, o); err != nil {
					cancel(err)
				}
				timeout.Stop()
			}
		})
	}
	opening.Wait()
	return all, context.Cause(ctx)
}

// watchersOf returns the number of watchers of the i-th key.
func (c *Config) watchersOf(i uint64) int {
	if !c.WatchKeys {
		return c.Watchers
	}
	return int((uint64(c.Watchers) + c.Keys - 1 - i) / c.Keys)
}

// WatchFigures describe the events of the measured puts. An event counts once for each watcher that gets it.
type WatchFigures struct {
	Watchers     int     `json:"watchers"`
	WatchKeys    bool    `json:"watch_keys"`
	Events       uint64  `json:"events"`
	EventsPerSec float64 `json:"events_per_sec"` // until the last event or answer
	FromSend     Latency `json:"from_send_ms"`
	FromAnswer   Latency `json:"from_answer_ms"` // an event that arrives before its put's answer counts as 0
	BeforeAnswer uint64  `json:"before_answer"`  // such events
}

// watchers matches events with their puts, by revision. Either may arrive first. A put is forgotten when all its
// events have arrived, so memory grows only with the watchers' lag.
type watchers struct {
	cancel  context.CancelFunc
	reading sync.WaitGroup

	mu                   sync.Mutex
	puts                 map[shard.Revision]watchedPut
	early                map[shard.Revision][]time.Time // arrivals of events whose put has no answer
	fromSend, fromAnswer *hdrhistogram.Histogram
	beforeAnswer         uint64
	lastMatch            time.Time
	failures             []error // at most one for each watcher
}

type watchedPut struct {
	sent, answered time.Time
	measured       bool
	missing        int // events
}

// startWatchers opens the watches of a run and reads them. Unless it fails, the caller calls stop.
func startWatchers(ctx context.Context, store Client, c *Config) (*watchers, error) {
	w := &watchers{puts: map[shard.Revision]watchedPut{}, early: map[shard.Revision][]time.Time{}, fromSend: newHistogram(), fromAnswer: newHistogram()}
	ctx, w.cancel = context.WithCancel(ctx)
	all, err := OpenWatches(ctx, store, c)
	if err != nil {
		w.cancel()
		return nil, fmt.Errorf("opening the watches: %w", err)
	}
	for _, next := range all {
		w.reading.Go(func() {
			if err := w.read(next); ctx.Err() == nil {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.failures = append(w.failures, err)
			}
		})
	}
	return w, nil
}

func (w *watchers) stop() {
	w.cancel()
	w.reading.Wait()
}

// read reads a watch until it fails.
func (w *watchers) read(next NextEvents) (err error) {
	var revisions []shard.Revision
	var last shard.Revision
	for {
		if revisions, err = next(revisions[:0]); err != nil {
			return err
		}
		for _, r := range revisions {
			if r <= last {
				return fmt.Errorf("a watch has delivered revision %d after %d", r, last)
			}
			last = r
		}
		w.arrived(revisions, time.Now())
	}
}

func (w *watchers) arrived(revisions []shard.Revision, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range revisions {
		if p, answered := w.puts[r]; answered {
			w.match(r, p, now)
			w.lastMatch = now
		} else {
			w.early[r] = append(w.early[r], now)
		}
	}
}

func (w *watchers) answered(r shard.Revision, p watchedPut) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.match(r, p, w.early[r]...)
	delete(w.early, r)
}

// match records events of a put. The lock is held.
func (w *watchers) match(r shard.Revision, p watchedPut, arrivals ...time.Time) {
	if p.missing -= len(arrivals); p.missing > 0 {
		w.puts[r] = p
	} else {
		delete(w.puts, r)
	}
	if !p.measured {
		return
	}
	for _, at := range arrivals {
		recordLatency(w.fromSend, at.Sub(p.sent))
		recordLatency(w.fromAnswer, at.Sub(p.answered))
		if at.Before(p.answered) {
			w.beforeAnswer++
		}
	}
}

// drain waits until all events have arrived, or none has for timeout. It returns the time of the last one.
func (w *watchers) drain(ctx context.Context, timeout time.Duration) time.Time {
	for began := time.Now(); ; {
		w.mu.Lock()
		complete, last := len(w.puts) == 0, w.lastMatch
		w.mu.Unlock()
		if complete || min(time.Since(began), time.Since(last)) > timeout || !Sleep(ctx, time.Millisecond) {
			return last
		}
	}
}

// finishWatchers waits for the last events. A failed watch is an error of the run, and so are missing events.
func (r *run) finishWatchers(ctx context.Context, finished time.Time) *WatchFigures {
	w := r.watchers
	if w == nil {
		return nil
	}
	if last := w.drain(ctx, r.config.Timeout); last.After(finished) {
		finished = last
	}
	w.stop()
	for _, err := range w.failures {
		r.records.fail(1, err)
	}
	if len(w.puts) > 0 && ctx.Err() == nil {
		r.records.fail(len(w.puts), fmt.Errorf("the event of a put has not reached every watcher after %v",
			r.config.Timeout))
	}
	events := w.fromSend.TotalCount()
	return &WatchFigures{Watchers: r.config.Watchers, WatchKeys: r.config.WatchKeys, Events: uint64(events),
		EventsPerSec: float64(events) / finished.Sub(r.schedule.measureStart).Seconds(),
		FromSend:     newLatency(w.fromSend), FromAnswer: newLatency(w.fromAnswer), BeforeAnswer: w.beforeAnswer}
}

// expectEvents tells the watchers to expect the events of the last put.
func (o *executor) expectEvents(key uint64, sent, answered time.Time) {
	if n := o.config.watchersOf(key); n > 0 {
		p := watchedPut{sent: sent, answered: answered, measured: o.schedule.measures(answered), missing: n}
		o.watchers.answered(o.revision, p)
	}
}
