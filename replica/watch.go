package replica

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/replica/internal/feed"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// feedSource is a leader as its feed sees it (package replica/internal/feed). It publishes the events that the replica
// applies, and up to which revision the shard is closed.
//
// Invariant: a closed revision is published after all events up to it that are not held, and never for a span that a
// split or a merge has changed.
//
// # The simple case
//
// A shard with writes needs no message. Apply refuses revisions that are not above the last one, so the shard is closed
// up to that. Only a part of a transaction may write below it, and not below the last revision of its prepare.
//
// # What breaks
//
// A watch of shards 2 and 3 delivers events in the order of their revisions. If shard 3 has an event at revision 90,
// and shard 2 was last written at 50, the watch cannot deliver it: shard 2 may still have a write with revision 85 on
// its way.
//
// # The rule
//
// A shard without writes is closed up to the revision X of another shard's event. That is what a read at X finds out
// (read_at_revision.go): wait for the own writes up to X, confirm the leadership, apply the commit index. The parts
// that exist at that moment may still write below X, so X counts when they have ended. Later parts get revisions above
// X.
//
// An idle shard takes no turn for that. Any goroutine may close it up to X after these steps, in this order:
//
//	1  know that X was allocated
//	2  find no own write on its way whose revision may be up to X
//	3  find the leader settled in the feed's term: it has applied its whole log, and had no successor when X was
//	   allocated (raftgroup/read.go)
//	4  find that the last published state has no part, and has not ended the feed
//
// Suppose that an event up to X is published later. It is of
//
//   - a write of this leader: no. Its allocation was sent after step 2, or it had its outcome then.
//   - an earlier leader: no. Its entries were applied at step 3.
//   - a later leader, after an election or a transfer: no. It was elected after X was allocated, and it allocates its
//     revisions itself.
//   - a child's leader: no. A split that was in the log at step 3 was applied, and step 4 sees the end of the feed. Any
//     other is proposed after step 3.
//   - a part: no. One that had ended at step 4 has published its events. One that is published later is decided later
//     still, and its revision is allocated then.
//
// Step 1 asks the oracle only for a client, which could name a future revision and so make other watches miss events.
// The router of a node names only revisions that it has got from the cluster.
//
// # Exceptions
//
// The part of a large delete may last for minutes. It does not keep the shard from closing: the feed holds back only
// the watches of its keys (feedBarriers). A merge ends the feeds of both shards: right's when it is frozen, because
// left may write its keys from then on.
type feedSource struct {
	r      *Replica
	target shard.Target
	feed   *feed.Feed

	withoutParts atomic.Bool // step 4; stored on the group's turn, after the state's events are published
	stopped      atomic.Bool

	// Owned by the group's turn:
	events    []shard.Event  // of the batch that is being applied
	shared    bool           // a transaction over several shards may have written in that batch
	confirmed shard.Revision // is closed once parts have ended
	parts     []*shard.Part
	barriers  feedBarriers
}

var _ feed.QuietSource = (*feedSource)(nil)

func (s *Store) newHub() *feed.Hub {
	return feed.NewHub(feed.Config{Env: s.cfg.Env, MemoryBytes: s.cfg.FeedBytes, Newest: s.NewestRevision, Replace: s.rows.replace,
		SubscriptionBytes: int(s.cfg.SubscriptionBytes), Logger: s.cfg.Logger,
		AskNewest: func(done func(shard.Revision, error)) {
			s.cfg.Revisions.Newest(func(newest shard.Revision, err error) {
				if err == nil {
					s.learnRevision(newest)
				}
				done(newest, err)
			})
		}})
}

// watch serves the commands of watches. After an error the caller replies.
func (s *Store) watch(q *shard.Request, c *shard.Command, st *Stream, reply func(shard.Response)) error {
	switch {
	case st == nil:
		return &shard.InvalidError{Field: "request", Reason: "of a watch needs a stream"}
	case c.Kind == shard.KindWatch:
		return s.subscribe(q, c, st, reply)
	case st.trusted:
		s.learnRevision(c.Revision)
	}
	switch {
	case q.ID != 0:
		st.watches.Control(q.ID, c)
		if c.Cancel {
			s.cancellations.add(st, q.ID, s.slow.now())
		}
	case c.Op.Sequence != 0:
		st.watches.CloseWatch(c, reply)
	default:
		reply(shard.Response{})
	}
	return nil
}

func (s *Store) subscribe(q *shard.Request, c *shard.Command, st *Stream, reply func(shard.Response)) error {
	r, err := s.admit(&q.Target, c)
	if err != nil {
		return err
	}
	r.allocator.noteWatchStart(shard.Span{Start: c.Start, End: c.End}, c.Revision)
	source := &feedSource{r: r, target: q.Target}
	source.target.Term = r.leadership.Load().Term
	return st.watches.Subscribe(q.ID, c, s.oldestFor(st), source, reply)
}

// WatchStats returns figures of the watches that this node serves.
func (s *Store) WatchStats() feed.Stats { return s.feeds.Stats() }

// WatchesHeldBack returns how many watches wait until this leader has closed its shard, and since when.
func (r *Replica) WatchesHeldBack() (watches int, since time.Duration) {
	if x := r.source.Load(); x != nil {
		return x.feed.HeldBack()
	}
	return 0, 0
}

func (x *feedSource) Target() shard.Target { return x.target }

func (x *feedSource) Start(f *feed.Feed) {
	x.feed = f
	x.r.group.RunOnTurn(func() {
		if x.endIfOver() {
			return
		}
		x.r.source.Store(x)
		if x.stopped.Load() { // Stop has found nothing to remove
			x.Stop()
			return
		}
		// In a quiet cluster the closed revision spares the first question. One from an earlier leader may be above
		// what this node knows (arrival.go).
		x.confirmed = min(x.r.closed.ByLeader(x.target.EpochVersion), x.r.store.NewestRevision())
		x.publish()
	}, f.End)
}

// Stop takes no turn. The feed has no subscriptions, so it may miss a part of the batch that is being applied.
func (x *feedSource) Stop() {
	x.stopped.Store(true)
	x.r.source.CompareAndSwap(x, nil)
}

func (x *feedSource) CloseUpTo(revision shard.Revision) {
	// Under load the node knows the revisions of the next events already. Closing these, too, spares the next question.
	newest := x.r.allocator.newestWithoutWait()
	if revision > newest {
		x.closeOnTurn(revision)
		return
	}
	if !x.r.writesInOrder() {
		revision = shard.MaxRevision // no earlier roll call will do
	}
	x.r.group.ConfirmSettled(x.target.Term, revision, func(upTo shard.Revision) {
		if upTo != 0 && x.withoutParts.Load() {
			closed := min(newest, upTo)
			x.r.assertKnown(closed)
			x.feed.PublishClosed(closed)
		} else {
			x.closeOnTurn(newest)
		}
	})
}

func (x *feedSource) closeOnTurn(revision shard.Revision) {
	rd := x.r.store.newRead(x.r, 0, func(p shard.Response) {
		switch {
		case p.Err != nil:
			x.feed.End(p.Err)
		case x.r.source.Load() == x && revision > x.confirmed: // on the turn; see answerConfirmations
			x.confirmed, x.parts = revision, x.r.machine.State().Parts
			x.publish()
		}
	})
	if rd == nil {
		x.feed.End(shard.ErrBusy)
		return
	}
	rd.command = shard.Command{Kind: shard.KindWatch, Revision: revision}
	x.r.allocator.awaitWrites(rd)
}

func (x *feedSource) Read(at shard.Revision, read func(*storage.View) error) error {
	return x.withView(func(v *storage.View) error {
		// The GC threshold is published before anything below it is removed.
		if threshold := shard.Revision(x.r.gcThreshold.Load()); at < threshold {
			return &shard.CompactedError{Threshold: threshold}
		}
		return read(v)
	})
}

func (x *feedSource) ReadQuiet(span shard.Span, start shard.Revision, flags shard.WatchFlags, read func(*storage.View) error) error {
	return x.withView(func(v *storage.View) error {
		if err := x.r.checkHistory(v, span, start, flags); err != nil {
			return err
		}
		return read(v)
	})
}

func (x *feedSource) withView(read func(*storage.View) error) error {
	r := x.r
	sequence, ok := r.seq.begin()
	if d := r.descriptor.Load(); !ok || d.Epoch.Version != x.target.EpochVersion || d.IsFrozen() {
		return shard.ErrDropped
	}
	v := r.store.cfg.Engine.NewView()
	readErr := read(v)
	switch err := errors.Join(readErr, v.Close()); {
	case r.seq.changed(sequence):
		return shard.ErrDropped
	case errors.Is(readErr, shard.ErrCompacted) || errors.Is(readErr, shard.ErrBusy):
		return readErr
	case err != nil:
		return &shard.InternalError{Reason: "reading the store: " + err.Error()}
	}
	return nil
}

// updateFeed is called on the group's turn when another state or leadership is visible.
func (r *Replica) updateFeed() {
	if x := r.source.Load(); x != nil && !x.endIfOver() {
		x.publish()
	}
}

// applying is called before an operation is applied.
func (x *feedSource) applying(kind shard.Kind) {
	x.shared = x.shared || kind == shard.KindDecide || kind == shard.KindResolve
	if kind == shard.KindSweep {
		x.barriers.stepping(x.r.machine.State().Parts)
	}
}

func (x *feedSource) publish() {
	s, confirmed := x.r.machine.State(), x.confirmed
	for _, p := range x.parts {
		if s.Part(p.Attempt()) != nil && !isLargeDelete(p) {
			confirmed = min(confirmed, p.Last)
		}
	}
	if confirmed == x.confirmed {
		x.parts = nil
	}
	final := s.LastRevision
	for _, p := range s.Parts {
		if !isLargeDelete(p) {
			final = min(final, p.Last)
		}
	}
	closed := max(confirmed, final)
	x.r.assertKnown(closed)
	x.feed.Publish(feed.Update{Events: x.events, Last: s.LastRevision, Closed: closed, Exclusive: !x.shared,
		Barriers: x.barriers.update(s.Parts), Floor: x.barriers.floor})
	x.events, x.shared = nil, false
	x.withoutParts.Store(len(s.Parts) == 0)
}

// endIfOver ends the feed if the replica has another term or span, or is restoring or frozen, and reports whether it did.
func (x *feedSource) endIfOver() bool {
	switch r, l, d := x.r, x.r.leadership.Load(), x.r.descriptor.Load(); {
	case !l.Leading || l.Term != x.target.Term:
		x.end(r.notLeader())
	case d.Epoch.Version != x.target.EpochVersion:
		x.end(r.store.wrongShard(r.shardID, r, &shard.Command{Key: d.Span.End})) // names the child, too
	case r.mode().Replays():
		x.end(shard.ErrStandby)
	case r.restoring.Load():
		x.end(shard.ErrRestoring)
	case d.IsFrozen():
		x.publish() // Freeze has raised the last revision for quiet watches
		x.end(shard.ErrBusy)
	default:
		return false
	}
	return true
}

func (x *feedSource) end(err error) {
	x.withoutParts.Store(false)
	x.r.source.CompareAndSwap(x, nil)
	x.feed.End(err)
}

// feedBarriers tells a feed of the parts of large deletes. These do not keep the shard from closing. Each is a feed.Barrier from its prepare
// to the last step of its sweep, on all keys that it may write. Swept keys stay held: their events are read from the disk, in one piece.
//
// It belongs to the group's turn.
type feedBarriers struct {
	parts    []*shard.Part
	barriers []*feed.Barrier // of parts; published, so never modified
	// floor is not below the revision of any sweep that has taken a step. Events up to it are not published.
	floor shard.Revision
}

func isLargeDelete(p *shard.Part) bool { return p.Prepare.DeletesAll() }

// stepping is called before a step is applied to the parts. The same batch may end its sweep.
func (b *feedBarriers) stepping(parts []*shard.Part) {
	for _, p := range parts {
		if p.IsSweep() {
			b.floor = max(b.floor, p.SweepRevision())
		}
	}
}

// update returns the barriers of the parts. They are the same pointers as before if only cursors have moved.
func (b *feedBarriers) update(parts []*shard.Part) []*feed.Barrier {
	var large []*shard.Part
	for _, p := range parts {
		if isLargeDelete(p) {
			large = append(large, p)
		}
	}
	if !slices.EqualFunc(large, b.parts, haveSameBarrier) {
		b.parts, b.barriers = large, nil
		for _, p := range large {
			b.barriers = append(b.barriers, barrierOf(p))
		}
	}
	return b.barriers
}

func haveSameBarrier(a, b *shard.Part) bool {
	return a.Attempt() == b.Attempt() && a.Last == b.Last && a.IsSweep() == b.IsSweep()
}

func barrierOf(p *shard.Part) *feed.Barrier {
	barrier := &feed.Barrier{UpTo: p.Last}
	for _, r := range p.Prepare.WrittenKeys() {
		if r.End == nil {
			r.End = append(slices.Clip(r.Start), 0)
		}
		barrier.Spans = append(barrier.Spans, shard.Span(r))
	}
	return barrier
}
