package standby

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/shard"
)

// A difference brings the standby to the source's present without the events in between. The simple way is to compare
// both clusters at one revision. But the source compacts that revision before a large scan ends. So the pages are read
// at advancing revisions, and one watch keeps the keys behind the cursor up to date:
//
//	for each page:
//		take the events up to the page's revision, and keep those below the cursor
//		keep the page's rows that differ from the standby's; the cursor moves to its end
//
// Invariant: with the staged and the pending rows, the standby has every key below the cursor as the source has it at
// the difference's revision. It may have later events of these keys too. Shards skip a row that they get again.
//
// A first copy seals its rows after each page, and records its progress. After a gap the standby has a whole state to
// lose, so nothing is sealed before all keys are compared. difference_resume.go goes on after a failure.

const (
	// pendingBytesMax bounds the rows that wait in memory, where each write of a key replaces the one before. So busy
	// keys do not use up the room for pieces that are not sealed.
	pendingBytesMax = 64 << 20
	pendingRowBytes = 160 // beside key and value
	// saveInterval is well below quietTime.
	saveInterval = time.Second
)

type difference struct {
	*session                // the last one that has worked on it
	copying  bool           // it is the first copy
	base     shard.Revision // the position at which it has begun
	progress *pb.Copied
	saved    atomic.Pointer[pb.Copied]
	savedAt  time.Time

	pending      map[string]shard.Row
	pendingBytes int
}

func newDifference(s *session, progress *pb.Copied) *difference {
	d := &difference{session: s, copying: s.isCopying(), base: s.position(), progress: proto.CloneOf(progress),
		pending: map[string]shard.Row{}}
	d.saved.Store(progress)
	return d
}

func (d *difference) revision() shard.Revision { return shard.Revision(d.progress.Revision) }

// sendDifference finishes the session's difference, or a new one. It fails as compacted if the watch has lost events.
func (s *session) sendDifference(ctx context.Context) error {
	if s.history.unfinished == nil {
		newest, err := s.ask(ctx)
		if err != nil {
			return err
		}
		s.history.unfinished = newDifference(s, &pb.Copied{Cursor: shard.UserSpan().Start, Revision: newest.Revision,
			Repeated: s.isCopying() && s.position() != 0})
	}
	d := s.history.unfinished
	seal, err := d.run(ctx)
	if err == nil {
		err = d.flush(ctx)
	}
	if err == nil {
		err = s.write(ctx, piece{seal: seal, endsDifference: true})
	}
	if err == nil {
		s.history.unfinished = nil
	}
	return err
}

// run compares the keys from the cursor on, and returns the checkpoint that it has reached.
func (d *difference) run(ctx context.Context) (seal *pb.Checkpoint, err error) {
	tasks, ctx := errgroup.WithContext(ctx)
	hold := func() error { return d.source.hold(ctx, d.status().Id, shard.Revision(d.saved.Load().Revision)) }
	if err := hold(); err != nil {
		return nil, err
	}
	after := d.revision()
	feed := &eventFeed{batches: make(chan events)}
	tasks.Go(func() error {
		return d.source.watch(ctx, after, func(e events) error { return send(ctx, feed.batches, e) })
	})
	if d.status().Record.Attempt == 0 {
		renew := func() error { return d.history.renew(ctx, d.status()) }
		tasks.Go(func() error { return d.poll(ctx, "retain history on the source", pollInterval, hold) })
		tasks.Go(func() error { return d.poll(ctx, "check the source", checkInterval, renew) })
	}
	if d.copying { // or the records of ended leases would pile up
		sync := func() error { return d.leases.sync(ctx, rereadNone) }
		tasks.Go(func() error { return d.poll(ctx, "copy the leases", checkInterval, sync) })
	}
	standby := d.cfg.Standby.cursorAt(d.progress.Cursor[1:], d.position())
	rest := scan{cfg: d.cfg, source: d.source, choose: revisionsFrom(d.source, max(after, d.position())),
		start: bytes.Clone(d.progress.Cursor), keys: d.progress.Keys}
	tasks.Go(func() error {
		return rest.run(ctx, func(p page) error {
			if err := d.addEvents(ctx, feed, p.at); err != nil {
				return err
			}
			if err := d.addPage(ctx, standby, p); err != nil {
				return err
			}
			if p.isLast() {
				asked := d.now() - int64(time.Since(p.chosen))
				seal = &pb.Checkpoint{Revision: uint64(p.at), Time: asked, Witness: d.progress.Witness}
				return errReached
			}
			d.progress.Cursor = bytes.Clone(p.End)
			return d.save(ctx)
		})
	})
	if err := tasks.Wait(); err != errReached {
		return nil, err
	}
	return seal, nil
}

// addEvents advances the difference's revision to target.
func (d *difference) addEvents(ctx context.Context, feed *eventFeed, target shard.Revision) error {
	for d.revision() < target {
		e, err := feed.next(ctx, target)
		if err != nil {
			return err
		}
		for _, row := range e.rows {
			if bytes.Compare(row.Key, d.progress.Cursor) < 0 {
				d.noteWitness(row)
				d.add(row)
			}
		}
		d.progress.Revision = max(d.progress.Revision, uint64(e.complete))
		if d.isFull() || time.Since(d.savedAt) >= saveInterval {
			if err := d.save(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// addPage moves the cursor with each key, so that the invariant also holds after a failure.
func (d *difference) addPage(ctx context.Context, standby *cursor, p page) error {
	creates := false
	standby.at = d.position() // the standby compacts too
	err := standby.join(ctx, p, func(theirs, ours shard.Row) error {
		known := d.base
		if d.copying {
			known = ours.Revision
		}
		switch {
		case sameRow(theirs, ours):
		case !canFollow(ours, theirs, known, p.at):
			return differedAt(known)
		case theirs.Key == nil:
			d.add(shard.Row{Key: ours.Key, Revision: p.at})
		default:
			d.add(theirs)
			creates = creates || ours.Key == nil
		}
		d.noteWitness(theirs)
		d.progress.Cursor = append(append(d.progress.Cursor[:0], shard.MaxKey(theirs.Key, ours.Key)...), 0)
		if d.isFull() {
			return d.flush(ctx)
		}
		return nil
	})
	if err != nil {
		return err
	}
	d.progress.Keys += int64(len(p.rows))
	if d.progress.Repeated && creates {
		return d.readBack(ctx, p)
	}
	return nil
}

// readBack notices a source that has lost a delete which an earlier copy has written. No scan shows the tombstone, and
// the shard skips the older row.
func (d *difference) readBack(ctx context.Context, p page) error {
	if err := d.flush(ctx); err != nil {
		return err
	}
	return d.cfg.Standby.cursorAt(p.Start[1:], d.position()).expect(ctx, p)
}

// canFollow reports whether writes after a revision and up to another turn one row into a different one.
func canFollow(before, after shard.Row, from, to shard.Revision) bool {
	switch {
	case after.Key == nil:
		return to > from
	case after.CreateRevision > from:
		return true
	}
	return after.Revision > from && after.CreateRevision == before.CreateRevision && after.Version > before.Version
}

func (d *difference) noteWitness(row shard.Row) {
	if uint64(row.Revision) > d.progress.WitnessRevision {
		d.progress.Witness, d.progress.WitnessRevision = row.Key[1:], uint64(row.Revision)
	}
}

// add copies a row, because a few rows must not keep many pages in memory.
func (d *difference) add(row shard.Row) {
	d.remove(row.Key)
	row.Key, row.Value = bytes.Clone(row.Key), bytes.Clone(row.Value)
	d.pending[string(row.Key)] = row
	d.pendingBytes += pendingSize(row)
}

func (d *difference) remove(key []byte) {
	if row, ok := d.pending[string(key)]; ok {
		delete(d.pending, string(key))
		d.pendingBytes -= pendingSize(row)
	}
}

func pendingSize(row shard.Row) int { return 2*len(row.Key) + len(row.Value) + pendingRowBytes }

func (d *difference) isFull() bool { return d.pendingBytes >= pendingBytesMax }

// flush sends the pending rows. Each stays pending until the standby has acknowledged it.
func (d *difference) flush(ctx context.Context) error {
	for keys := slices.Sorted(maps.Keys(d.pending)); len(keys) > 0; {
		var p piece
		for ; len(keys) > 0 && !p.isFull(); keys = keys[1:] {
			p.add(d.pending[keys[0]])
		}
		if err := d.send(ctx, p); err != nil {
			return err
		}
		for _, row := range p.rows {
			d.remove(row.Key)
		}
	}
	return nil
}

// send seals a piece of a first copy, whose position is only a bound of the revisions of its rows.
func (d *difference) send(ctx context.Context, p piece) error {
	if d.copying {
		bound := max(d.position(), d.revision())
		for _, row := range p.rows {
			bound = max(bound, row.Revision)
		}
		p.seal = &pb.Checkpoint{Revision: uint64(bound)}
	}
	return d.write(ctx, p)
}

// save records the progress of a first copy. After a gap it only tells a second process that this one is at work.
func (d *difference) save(ctx context.Context) error {
	if d.copying || d.isFull() {
		if err := d.flush(ctx); err != nil {
			return err
		}
	}
	defer func() { d.savedAt = time.Now() }()
	if d.copying && d.revision() < d.position() { // a later row may have taken the place of this revision's
		return d.send(ctx, piece{})
	}
	progress := proto.CloneOf(d.progress)
	if err := d.send(ctx, piece{copied: progress}); err != nil {
		return err
	}
	d.saved.Store(progress)
	return nil
}

// eventFeed divides the batches of a watch at the revisions of pages.
type eventFeed struct {
	batches chan events
	rest    *events // of the last batch
}

// next returns the next events, but none above a limit.
func (f *eventFeed) next(ctx context.Context, limit shard.Revision) (e events, err error) {
	if f.rest != nil {
		e, f.rest = *f.rest, nil
	} else {
		select {
		case e = <-f.batches:
		case <-time.After(watchSilenceMax):
			return e, fmt.Errorf("the watch on the source stalled before revision %d", limit)
		case <-ctx.Done():
			return e, ctx.Err()
		}
	}
	n := len(e.rows)
	for n > 0 && e.rows[n-1].Revision > limit {
		n--
	}
	if n < len(e.rows) || e.complete > limit {
		f.rest = &events{rows: e.rows[n:], complete: e.complete}
		e = events{rows: e.rows[:n], complete: limit}
	}
	return e, nil
}
