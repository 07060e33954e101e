package replica

import (
	"bytes"
	"errors"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// screen answers the caller if a compare of the batch fails, and calls next otherwise.
//
// # The simple case
//
// Every replica evaluates the compares of a batch when it applies the batch.
//
// # What breaks
//
// A batch whose compare fails then takes a revision and an entry, which it does not in etcd, and over several shards it
// holds keys. If 100 clients try to create one key, 99 operations in the log write nothing. And a batch that succeeds
// costs three reads of its key, one on each replica.
//
// # The rule
//
// The leader evaluates the compares first, if the batch writes nothing when they fail. It reads its node's engine,
// which has all replicas of the node, and asks nobody. A batch with shard.CompareUnchanged is not screened, because its
// caller has just read the keys.
//
// Invariant: the screen is only advice. The log evaluates a batch that passes. A compare that does not pass is
// evaluated again at the newest revision (answerAsRead), and the write goes on if it holds there. For example, the
// node's follower of another shard still has version 3 of a key, and the batch rightly expects 4. So the screen may be
// out of date, or see a replica in the middle of a split, a merge or a snapshot.
//
// However such a batch fails, its result names a revision at which it does (failedResult). Its caller can read at that
// revision, and need not ask again which branch to take.
//
// # Guarded writes
//
// A guarded write (shard.Command.GuardedKey) is a batch about one key, the usual write of Kubernetes. The leader
// evaluates its compares within the pipeline, on what it knows of the key (previous.go):
//
//	before the allocation   they fail: the write leaves the allocation, and is answered as a read at the newest revision
//	                        they hold, but an earlier write of the allocation has the key: it waits for the next one
//	after the allocation    they hold: the log gets a plain put or delete, with the batch's operation ID
//
// For example, two writes of one batch expect version 3. The first enters the log as a plain put. The second waits for
// the next batch, finds version 4, and is answered without a revision.
//
// Invariant: a plain write takes effect only if the compares hold on the state before it. They held on the key's
// previous value, and by the invariant of previousReader that is the value which the write replaces. So a later
// attempt, which has the retry mark and goes through the log as a batch, finds the version and evaluates to the same
// result.
//
// The first evaluation decides nothing: the read evaluates the compares again, and lets the write go on if they hold
// there. Wherever the leader does not know the key, the batch enters the log as it is. So it does while an earlier
// allocation is in flight; if that has the key, the write waits for its outcome first (postponeBehindFlights).
func (w *write) screen(compares []shard.Compare, otherwise []shard.BatchOp, next func()) {
	s := w.r.store
	pool := s.previous.pool
	if len(compares) > getsPerView { // the writes of single keys should not wait behind it
		pool = s.cfg.DiskPool
	}
	pool.Submit(func() {
		v := s.openView()
		doubted := s.doubtedCompares(v, compares)
		_ = v.Close() // it repeats the error of the last read
		if len(doubted) == 0 {
			next()
			return
		}
		w.answerAsRead(doubted, otherwise, next)
	})
}

// failsAsRead reports whether a command has compares, and only reads if one of them fails. An attempt with the retry
// mark has to look for earlier attempts, and the caller of a large delete needs a decision.
func failsAsRead(c *shard.Command) bool {
	return c.Kind == shard.KindBatch && len(c.Compares) > 0 && !c.Retry && !c.DeletesAll() &&
		!slices.ContainsFunc(c.Else, func(o shard.BatchOp) bool { return o.IsWrite() })
}

// isScreened reports whether a batch that fails as a read is screened. The caller of any other has just read the keys.
// A compare of a range may also be refused, which must not depend on whether another one fails.
func isScreened(c *shard.Command) bool { return c.NewestCompared() == 0 }

// CanScreen reports whether the shards of some user keys have leaders, and each of these has replicas of them all. Then
// the coordinator of a batch with these keys can screen all its compares. It returns false if this node cannot tell.
func (s *Store) CanScreen(keys [][]byte) bool {
	var leaders []shard.NodeID
	var full []byte
	descriptors := make([]*shard.Descriptor, 0, 8)
	for _, key := range keys {
		full = append(append(full[:0], shard.UserKeyspace), key...)
		if n := len(descriptors); n > 0 && descriptors[n-1].Span.Contains(full) {
			continue
		}
		r := s.replicas.covering(&shard.Command{Kind: shard.KindGet, Key: full})
		if r == nil {
			return false
		}
		descriptors = append(descriptors, r.descriptor.Load())
		if leader := r.leadership.Load().Node; !slices.Contains(leaders, leader) {
			leaders = append(leaders, leader)
		}
	}
	for _, d := range descriptors {
		for _, leader := range leaders {
			if _, ok := d.ReplicaOn(leader); !ok { // no node has the ID 0
				return false
			}
		}
	}
	return true
}

// doubtedCompares returns the compares that are not likely to hold, by what this node's replicas have.
func (s *Store) doubtedCompares(v view, compares []shard.Compare) (doubted []shard.Compare) {
	for i := range compares {
		x := &compares[i]
		r := s.replicas.covering(&shard.Command{Kind: shard.KindGet, Key: x.Key})
		if r != nil && r.doubts(v, x) {
			doubted = append(doubted, *x)
		}
	}
	return doubted
}

// doubts reports whether a compare of one of the replica's keys is not likely to hold. It also doubts one that would
// have to wait, because a read holds no other keys meanwhile.
func (r *Replica) doubts(v view, x *shard.Compare) bool {
	l, parts := r.leadership.Load(), r.parts.Load()
	if l.Node == 0 || (parts != nil && anyMayWrite(*parts, x.Key)) {
		return true
	}
	row, err := r.comparedRow(v, x)
	return err == nil && !x.Holds(row) && (l.Leading || !expectsLaterWrite(x, row))
}

// comparedRow returns what a compare needs of its key's newest value. A deleted key has revision 0, like any missing one.
func (r *Replica) comparedRow(v view, x *shard.Compare) (row shard.Row, err error) {
	var found bool
	if x.NeedsValue() {
		row, found, err = v.Row(x.Key, shard.MaxRevision)
	} else if row.Revision, row.KeyMeta, found = r.recent.Get(x.Key); !found {
		row, found, err = v.RowWithoutValue(x.Key)
	}
	if !found {
		return shard.Row{}, err
	}
	return row, err
}

// expectsLaterWrite reports whether a compare names a revision of the key that a follower has yet to apply.
func expectsLaterWrite(x *shard.Compare, row shard.Row) bool {
	p := x.Predicate
	return x.Kind == shard.ComparePredicate && p.Field == shard.FieldRevision && p.Accepts == shard.Equal &&
		p.Number > int64(row.Revision)
}

// answerAsRead evaluates some compares of the write's batch at the newest revision. If one fails, it answers the caller
// with what otherwise reads there. If all hold it calls next.
func (w *write) answerAsRead(compares []shard.Compare, otherwise []shard.BatchOp, next func()) {
	s := w.r.store
	answered := func(p shard.Response) {
		switch {
		case p.Err == nil && p.Result.Found, errors.Is(p.Err, shard.ErrCompacted):
			next()
		case p.Err != nil:
			w.finish(shard.Response{Err: p.Err})
		default:
			w.finish(shard.Response{Result: failedResult(p.Result, p.Result.Revision)})
		}
	}
	s.cfg.Revisions.Newest(func(newest shard.Revision, err error) {
		if err != nil {
			w.finish(shard.Response{Err: err})
			return
		}
		batch := shard.Command{Kind: shard.KindBatch, Compares: compares, Else: otherwise, Revision: newest}
		if w.transaction != nil {
			w.transaction.evaluate(&batch, answered)
			return
		}
		rd := s.newRead(w.r, 0, answered)
		if rd == nil {
			w.finish(shard.Response{Err: shard.ErrBusy})
			return
		}
		rd.epochVersion, rd.command = w.epochVersion, batch
		rd.readAtRevision()
	})
}

// failedResult returns the result of a batch that has written nothing, because a compare fails at a revision. That is
// not below any write that was acknowledged before the batch was sent.
func failedResult(evaluated shard.Result, at shard.Revision) shard.Result {
	return shard.Result{Results: evaluated.Results, FailedKey: evaluated.FailedKey, ReadAt: at}
}

// guard is what the leader keeps of a guarded write; see write.screen.
type guard struct {
	compares        []shard.Compare // nil: the write is not guarded
	then, otherwise []shard.BatchOp
	startRevision   shard.Revision

	holds     bool // on write.previous
	plain     bool // the last proposal is the plain write
	postponed int  // times that the write has left an allocation
}

// postponementsMax bounds how often a guarded write leaves an allocation. Then the log decides, so that a key which others keep
// changing starves nobody.
const postponementsMax = 3

// setGuard notes the compares of a guarded write. An attempt with the retry mark has to look for earlier attempts first, and may
// have to leave a marker. Only the state machine does that.
func (w *write) setGuard(c *shard.Command) {
	if c.Retry {
		return
	}
	if key := c.GuardedKey(); key != nil {
		w.key, w.guard = key, guard{compares: c.Compares, then: c.Then, otherwise: c.Else, startRevision: c.StartRevision}
	}
}

func (w *write) isGuarded() bool { return w.guard.compares != nil }

func (g *guard) needsValue() bool {
	return slices.ContainsFunc(g.compares, func(x shard.Compare) bool { return x.NeedsValue() })
}

func (g *guard) evaluate(previous shard.Row) {
	g.holds = !slices.ContainsFunc(g.compares, func(x shard.Compare) bool { return !x.Holds(previous) })
}

// readGuarded reads the keys of batch before the allocation, if it has a guarded write.
func (a *revisionAllocator) readGuarded() {
	if a.overlaps {
		a.postponeBehindFlights()
	}
	if !slices.ContainsFunc(a.batch, (*write).isGuarded) {
		a.advance()
		return
	}
	// All writes of an allocation are concurrent. The leader knows nothing of a key behind a write that may write any.
	slices.SortStableFunc(a.batch, func(x, y *write) int { return min(len(y.key), 1) - min(len(x.key), 1) })
	a.readPrevious()
}

// screen takes the guarded writes that would fail out of batch. byKey is empty if none is guarded.
func (a *revisionAllocator) screen() {
	var failing, behind []*write
	var written []byte // the key of the last write that stays
	for _, w := range a.byKey {
		switch {
		case !w.isGuarded() || !w.previous.known || w.guard.postponed >= postponementsMax:
			written = w.key
		case !w.guard.holds:
			failing, w.state = append(failing, w), writeReading
		case bytes.Equal(w.key, written):
			behind, w.state = append(behind, w), writePostponed
		default:
			written = w.key
		}
	}
	if len(failing)+len(behind) > 0 {
		a.batch = slices.DeleteFunc(a.batch, func(w *write) bool { return w.state != writeWaiting })
	}
	for _, w := range behind {
		w.guard.postponed++
		a.add(w)
	}
	for _, w := range failing {
		w.guard.postponed++
		w.answerAsRead(w.guard.compares, w.guard.otherwise, w.enter)
	}
	a.advance()
}

// appendPlain appends the plain write of a guarded one to header, up to its value.
func (w *write) appendPlain(header []byte) (head, value []byte) {
	o := &w.guard.then[0]
	c := shard.Command{Kind: o.Kind, Op: w.op, StartRevision: w.guard.startRevision, Key: o.Key, Lease: o.Lease}
	return shard.AppendCommand(header, &c), o.Value // the value ends the encoding of a put
}

// heldResult returns the result of a guarded write that has entered the log as a plain one.
func heldResult(revision shard.Revision) shard.Result {
	return shard.Result{Revision: revision, Found: true, Results: []shard.Result{{Revision: revision}}}
}
