package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// askInterval is the least time between the watch's questions to the shards.
	askInterval = 50 * time.Millisecond
	// stallIntervals is the number of Tuning.Interval after which a watch or a write counts as stalled.
	stallIntervals = 5
)

// eventBatch is the content of a file of events.
type eventBatch struct {
	rows        *repository.Builder
	after, upTo client.Revision
	stamps      []stamp
}

// eventLog turns the watch into files. collect fills one Builder while write writes the other.
//
// One file is written at a time, so no kill leaves a hole. A slow location gets larger files. When both Builders are full, the
// watch is not read, and the events wait on the nodes.
type eventLog struct {
	*chain
	batches chan eventBatch // unbuffered: when write takes one, it is done with the one before

	// Owned by collect:
	rows, spare *repository.Builder
	after       client.Revision     // of the file that is being filled
	stamped     client.Revision     // of the last timestamp that was handed over
	last        shard.EventPosition // of the last event that was collected; it may be in a fragment, above closed
	handedOver  time.Time           // its predecessor
	answered    time.Time           // when the watch last did

	closed       atomic.Uint64             // all events up to this revision were collected
	writingSince atomic.Pointer[time.Time] // nil: write waits
}

func (c *chain) newEventLog() *eventLog {
	l := &eventLog{chain: c, batches: make(chan eventBatch), after: c.mu.position, stamped: c.mu.position,
		handedOver: time.Now(), answered: time.Now(), rows: new(repository.Builder), spare: new(repository.Builder)}
	l.closed.Store(uint64(l.after))
	return l
}

func (l *eventLog) closedUpTo() client.Revision { return client.Revision(l.closed.Load()) }

// watchAnswer is the next part of a watch.
type watchAnswer struct {
	events []shard.Event
	closed client.Revision
	err    error
}

// watch is an open watch of all keys.
type watch struct {
	*router.Watch
	answers chan watchAnswer
}

// collect reads the watch until ctx ends or the chain breaks.
func (l *eventLog) collect(ctx context.Context) error {
	for {
		var w watch
		var a watchAnswer
		// A watch outlasts most failures by itself. The others are repeated here, until a new one has answered.
		err := l.retry.do(ctx, "watch the keys", func(ctx context.Context) (err error) {
			if w, err = l.openWatch(); err == nil {
				a = l.next(ctx, w)
				err = a.err
			}
			return err
		})
		if err != nil {
			return err
		}
		for ; a.err == nil; a = l.next(ctx, w) {
			if err := l.take(ctx, a); err != nil {
				w.Cancel(err)
				return err
			}
		}
		if isBreak(a.err) {
			return a.err
		}
		if err := retry.Sleep(ctx, l.Tuning.Interval); err != nil {
			return err
		}
	}
}

func (l *eventLog) openWatch() (watch, error) {
	options := router.WatchOptions{Span: shard.UserSpan(), After: l.closedUpTo(), BufferBytes: l.Tuning.WatchBytes, Fragments: true, AskInterval: askInterval,
		Flags: shard.WatchBatched}
	w, err := l.Client.Router().Watch(options)
	if err == nil {
		w.RequestProgress(max(l.timestamps.reached(0), 1))
	}
	return watch{w, make(chan watchAnswer, 1)}, err
}

// next waits for the watch, and requests progress up to each new timestamp meanwhile. After an error the watch has ended.
func (l *eventLog) next(ctx context.Context, w watch) (a watchAnswer) {
	w.Next(func(events []shard.Event, closed client.Revision, err error) {
		w.answers <- watchAnswer{events, closed, err}
	})
	for answered := false; !answered; {
		select {
		case a = <-w.answers:
			answered = true
		case <-l.timestamps.added:
			w.RequestProgress(l.timestamps.reached(0))
		case <-ctx.Done():
			a.err, answered = context.Cause(ctx), true
		}
	}
	switch {
	case errors.Is(a.err, client.ErrCompacted):
		a.err = l.broken("the cluster has discarded events above revision %d before they were backed up", l.closedUpTo())
	case a.err == nil && time.Since(l.answered) > stallIntervals*l.Tuning.Interval:
		// A shard that had no majority may be back by a recovery. What follows must not enter this chain.
		a.err = l.checkAfterSilence(ctx)
	}
	if a.err != nil {
		w.Cancel(a.err)
	} else {
		l.answered = time.Now()
	}
	return a
}

// checkAfterSilence breaks the chain if the cluster has lost writes. The listing comes last: any later step could
// wait through another outage, which would then not count as silence.
func (l *eventLog) checkAfterSilence(ctx context.Context) error {
	if _, err := l.takeTimestamp(ctx); err != nil {
		return err
	}
	l.state.shards.polling.Lock()
	defer l.state.shards.polling.Unlock()
	_, _, err := l.readSection(ctx, &l.state.shards)
	return err
}

// take adds an answer of the watch to the files.
func (l *eventLog) take(ctx context.Context, a watchAnswer) error {
	for i := range a.events {
		e := &a.events[i]
		var err error
		switch {
		case e.Compare(l.last) <= 0: // a new watch repeats the fragments of its predecessor
			continue
		case e.Revision > l.last.Revision && l.rows.Size() >= l.Tuning.FileBytes:
			err = l.handOver(ctx, e.Revision-1)
		case l.rows.Size() >= 2*l.Tuning.FileBytes:
			err = l.overflow(ctx)
		}
		if err != nil {
			return err
		}
		l.rows.AddEvent(client.Event{KeyValue: client.KeyValue{Key: e.Key[1:], Value: e.Value, Revision: e.Revision, KeyMeta: e.KeyMeta}, Deleted: e.Deleted()})
		l.last = e.EventPosition
	}
	l.last.Key = bytes.Clone(l.last.Key) // an event's key keeps its frame in memory
	closed := max(l.closedUpTo(), a.closed)
	l.closed.Store(uint64(closed))
	l.timestamps.noteWatched(closed)
	if l.last.Revision <= closed && l.isDue(closed) {
		return l.handOver(ctx, closed)
	}
	return nil
}

// isDue reports whether a file should end at a closed revision. Normally one ends with each timestamp, unless the one before is
// still being written.
func (l *eventLog) isDue(closed client.Revision) bool {
	last, u := l.timestamps.lastUpTo(closed)
	switch age := time.Since(l.handedOver); {
	case u == urgent:
		return true
	case l.writingSince.Load() != nil:
		return false
	case closed == l.after: // the file before may have ended ahead of the timestamp of its last write
		return last > l.stamped || (last != 0 && age >= l.Tuning.IdleInterval)
	default:
		return last > l.after || age >= 2*l.Tuning.Interval
	}
}

// handOver ends a file at a revision, and waits until write takes it.
func (l *eventLog) handOver(ctx context.Context, upTo client.Revision) error {
	b := eventBatch{rows: l.rows, after: l.after, upTo: upTo, stamps: l.timestamps.upTo(upTo)}
	select {
	case l.batches <- b:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	l.timestamps.remove(b.stamps)
	if n := len(b.stamps); n > 0 {
		l.stamped = b.stamps[n-1].Revision
	}
	l.rows, l.spare, l.after, l.handedOver = l.spare, l.rows, upTo, time.Now()
	l.rows.Reset()
	return nil
}

// overflow writes the beginning of a revision that is too large for one file.
func (l *eventLog) overflow(ctx context.Context) error {
	leases, err := l.leasesOf(ctx, l.rows)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.mu.eventBytes += int64(l.rows.Size())
	l.mu.Unlock()
	file, err := l.writer.SealOverflow(l.rows, leases)
	if err != nil {
		return err
	}
	return l.writer.Put(ctx, file)
}

// write writes the files that collect hands over, until ctx ends.
func (l *eventLog) write(ctx context.Context) error {
	for {
		select {
		case b := <-l.batches:
			l.writingSince.Store(new(time.Now()))
			if err := l.writeEvents(ctx, b); err != nil {
				return err
			}
			l.writingSince.Store(nil)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (c *chain) writeEvents(ctx context.Context, b eventBatch) error {
	leases, err := c.leasesOf(ctx, b.rows)
	if err != nil {
		return err
	}
	if err := c.coverWithPolicy(ctx, b.upTo); err != nil {
		return err
	}
	events, size := repository.Events{After: b.after, UpTo: b.upTo}, b.rows.Size()
	for _, s := range b.stamps {
		events.Timestamps = append(events.Timestamps, s.Timestamp)
	}
	if err := c.writer.MarkSetbacks(ctx, events.Timestamps); err != nil {
		return err
	}
	if events.Counter, err = c.fence(ctx); err != nil {
		return err
	}
	file, err := c.writer.SealEvents(b.rows, events, leases)
	if err == nil {
		err = c.writer.Put(ctx, file)
	}
	if err == nil {
		c.advance(b, size)
	}
	return err
}

// stall says why the events do not advance although no call fails, or is empty.
func (l *eventLog) stall() string {
	patience := stallIntervals * l.Tuning.Interval
	if since := l.writingSince.Load(); since != nil && time.Since(*since) > patience {
		return fmt.Sprintf("the location is slow: writing an events file has taken %s so far",
			words.Elapsed(time.Since(*since).Seconds()))
	}
	if s, found := l.timestamps.firstAbove(l.closedUpTo()); found && time.Since(s.taken) > patience {
		return fmt.Sprintf("the events after revision %d are %s late: a shard has lost quorum or is applying a "+
			"large delete, or the backup is catching up",
			l.closedUpTo(), words.Elapsed(time.Since(s.taken).Seconds()))
	}
	return ""
}
