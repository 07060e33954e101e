package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// watcher is a client's watch, and its reader.
type watcher struct {
	watchHistory
	client   *workloadClient
	watch    *router.Watch
	pauseMax time.Duration  // between two calls of Next
	progress shard.Revision // the newest that was requested
	ended    bool
	then     func()              // is called after the end
	onEvents func([]shard.Event) // is called with each delivery; may be nil
}

// scheduleWatch runs random watches, one after the other. Those that run when the workload stops go on.
func (wc *workloadClient) scheduleWatch() {
	w, l := wc.workload, wc.workload.cluster.loop
	wc.env.after(l.between(0, time.Second), "think", func() {
		if w.stopped {
			return
		}
		x := wc.watch(w.randomWatchOptions(), wc.scheduleWatch)
		x.pauseMax = []time.Duration{0, 0, 50 * time.Millisecond, 2 * time.Second}[l.rand.IntN(4)]
		if l.rand.IntN(3) == 0 {
			x.scheduleProgress()
		}
		wc.env.after(l.between(0, []time.Duration{10 * time.Millisecond, 2 * time.Second, 10 * time.Second}[l.rand.IntN(3)]), "cancel", func() {
			if !w.stopped {
				x.watch.Cancel(context.Canceled)
			}
		})
	})
}

func (w *Workload) randomWatchOptions() router.WatchOptions {
	l := w.cluster.loop
	o := router.WatchOptions{Span: shard.UserSpan(), BufferBytes: []int{0, 1, 2000, 50_000}[l.rand.IntN(4)],
		Flags: []shard.WatchFlags{0, 0, 0, shard.WatchNoPuts, shard.WatchNoDeletes}[l.rand.IntN(5)] | []shard.WatchFlags{0, shard.WatchPrevious}[l.rand.IntN(2)]}
	if l.rand.IntN(8) > 0 {
		first := l.rand.IntN(len(w.keys))
		last := min(first+[]int{0, 1, len(w.keys) / 4}[l.rand.IntN(3)], len(w.keys)-1)
		o.Span = shard.Span{Start: w.keys[first], End: append(bytes.Clone(w.keys[last]), 0)}
	}
	o.Fragments = l.rand.IntN(2) == 0
	now := w.observed.newestRevision()
	o.After = []shard.Revision{0, w.observed.randomRevision(), now, now, now + shard.Revision(l.rand.IntN(100))}[l.rand.IntN(5)]
	return o
}

// watch begins a watch, and reads it until it ends.
func (wc *workloadClient) watch(o router.WatchOptions, then func()) *watcher {
	w := wc.workload
	watch, err := wc.core.Watch(o)
	if err != nil {
		panic(fmt.Sprintf("a watch with %+v: %v", o, err))
	}
	x := &watcher{client: wc, watch: watch, then: then,
		watchHistory: watchHistory{name: fmt.Sprintf("watch %d of %s", len(w.watchers)+1, wc.env.name), options: o, closed: o.After}}
	w.watchers = append(w.watchers, x)
	w.cluster.trace.Detail(w.cluster.loop.now, wc.env.name, "begins %v", x)
	watch.Next(x.answered)
	return x
}

func (x *watcher) answered(events []shard.Event, closed shard.Revision, err error) {
	w, c := x.client.workload, x.client.workload.cluster
	c.trace.Detail(c.loop.now, x.client.env.name, "%s: %d events, closed up to %d: %v", x.name, len(events), closed, err)
	if err != nil {
		x.ended = true
		x.checkEnd(err)
		x.then()
		return
	}
	w.Events += len(events)
	c.checker.check(x.deliver(c.checker.writes.model, events, closed))
	if x.onEvents != nil {
		x.onEvents(events)
	}
	if x.unclosed > 0 {
		w.Fragments++
	}
	if w.stopped {
		x.pauseMax = 0
	}
	x.client.env.after(c.loop.between(0, x.pauseMax), "read", func() { x.watch.Next(x.answered) })
}

// checkEnd checks the error that ends a watch.
func (x *watcher) checkEnd(err error) {
	ck := x.client.workload.cluster.checker
	var compacted *shard.CompactedError
	switch {
	case err == context.Canceled, ck.hadCorruption && errors.As(err, new(*shard.InternalError)):
	case ck.isStandbyRefusal(err):
	case errors.Is(err, shard.ErrFutureRevision):
		ck.Fail("an allocated revision was refused as a future one: %v", x)
	case !errors.As(err, &compacted):
		ck.Fail("an error reaches a caller: %w, of %v", err, x)
	case compacted.Threshold <= x.closed, compacted.Threshold >= ck.compaction.advanced &&
		compacted.Threshold > max(ck.gcThresholdMax, ck.compaction.requested):
		ck.Fail("%v is closed up to %d, no GC threshold is above %d, and it ends with: %w", x, x.closed, ck.gcThresholdMax, err)
	}
}

func (x *watcher) scheduleProgress() {
	w := x.client.workload
	x.client.env.after(w.cluster.loop.between(0, 500*time.Millisecond), "progress", func() {
		if !x.ended && !w.stopped {
			x.requestProgress(w.observed.newestRevision())
			x.scheduleProgress()
		}
	})
}

func (x *watcher) requestProgress(revision shard.Revision) {
	x.progress = max(x.progress, revision)
	x.watch.RequestProgress(revision)
}

// whyWatchesLag names a watch that lacks an event of the logs or an answer to a request for progress, or returns "".
func (w *Workload) whyWatchesLag() string {
	for _, x := range w.watchers {
		if x.ended || x.client.env.closed {
			continue
		}
		if events := w.cluster.checker.writes.model.events(&x.options, x.closed, shard.MaxRevision); len(events) > 0 || x.closed < x.progress {
			return fmt.Sprintf("%v is closed up to %d; it lacks %d events, and has asked for progress up to %d", x, x.closed, len(events), x.progress)
		}
	}
	return ""
}

// watchLoans counts the loans of all watches, and their recalls.
func (w *Workload) watchLoans() (loans, recalls uint64) {
	counted := map[*router.Router]bool{}
	for _, x := range w.watchers {
		if core := x.client.core; !counted[core] {
			counted[core] = true
			loans += core.Stats().WatchLoans
			recalls += core.Stats().WatchRecalls
		}
	}
	return loans, recalls
}

// cancelWatches ends all watches.
func (w *Workload) cancelWatches() {
	for _, x := range w.watchers {
		x.watch.Cancel(context.Canceled)
	}
}
