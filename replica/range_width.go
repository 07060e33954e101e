package replica

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
	"github.com/kiloraft/kiloraft/storage"
)

// checkWidth bounds what the ranges of a delete-range or of a batch cost when it is applied, before it is proposed.
//
// # The simple case
//
// The state machine walks the ranges of a write in a dry run (raftgroup/apply.go), and every replica finds the same
// keys.
//
// # What breaks
//
// A range may have millions of keys, and the walk cannot stop after a fixed number of versions. Each replica collects
// garbage for itself, so the tombstones below the GC threshold differ. For example, node A has collected 5,000 of them
// and node B has not. With a limit of 1,000 versions, A would carry the write out, and B would refuse it.
//
// # The rule
//
// The leader walks the ranges first, in pages and on steps of their own (widthCheck).
//
// Invariant: before a write with ranges is proposed, the leader has found at most DeleteRangeVersionsMax keys with
// values in them. A later attempt also counts the versions since its start revision.
//
// Deleted keys do not count: no caller could narrow a range that is empty. A replica passes each of them once, and
// jumps over them afterwards (storage/dead_spans.go). A batch that only reads takes the same walk to pass them, and is
// not refused (passDeletedKeys).
//
// A range that is deleted counts whole, and not only the keys that are removed, because a later attempt looks in all of
// it for what earlier ones wrote. And the leader refuses a wide range instead of narrowing it: with the unchanged range
// a later attempt finds exactly what an earlier one did.
//
// # Appends
//
// The range of an append counts only for a later attempt. But the walk also looks for stamps from the future, which an
// import or a restore of a prefix may bring from a cluster with higher revisions. For example, a restored key has the
// stamp 5,000, and this cluster is at revision 90. Appends would sort before that key, and a reader that has passed it
// would miss every one. So the leader refuses an append while its prefix has a stamp that this cluster has not
// allocated yet. It looks only at the first key above the newest revision that it knows. Stamps begin with zeros, so
// that is the one.
func (w *write) checkWidth(c *shard.Command) {
	own := *c
	if t := c.Transaction; t != nil {
		own.Retry, own.StartRevision = t.Retry, t.StartRevision // the command's are those of its sender
	}
	k := &widthCheck{r: w.r, left: shard.DeleteRangeVersionsMax}
	refusal := shard.ErrRangeTooWide
	switch {
	case isSoleDelete(&own):
		k.left, refusal = shard.DeleteRangeMax, (&shard.BatchSize{Deleted: shard.DeleteRangeMax + 1}).Refusal()
	case own.Retry: // an earlier attempt may have been applied before the range became too wide
		refusal = &shard.OutcomeLostError{Reason: "its range has become too wide to look for it"}
	}
	k.start(&own, func() {
		switch {
		case k.err != nil:
			w.r.store.cfg.Logger.Error("failed to read the key ranges of a write", "error", k.err)
			w.finish(shard.Response{Err: shard.ErrUnavailable})
		case k.left < 0:
			w.finish(shard.Response{Err: refusal})
		case k.futureStamp != 0:
			w.checkFutureStamp(&own, k.futureStamp)
		default:
			w.enter()
		}
	})
}

func needsWidthCheck(c *shard.Command) bool { return c.HasRanges() || c.HasAppend() }

// isSoleDelete reports whether a first attempt does nothing but delete a range. The state machine would refuse it beyond
// DeleteRangeMax keys, so the leader does: a large delete begins with that refusal, and should not walk its keys for it.
func isSoleDelete(c *shard.Command) bool {
	return !c.Retry && len(c.Compares)+len(c.Else) == 0 && len(c.Then) == 1 && c.Then[0].Kind == shard.KindDeleteRange
}

// widthQueue runs the checks of one replica, one step at a time and in rotation. A step has a new view, so it jumps
// over the deleted keys that earlier steps have passed. Checks that ran side by side would each pass them all.
type widthQueue struct {
	mu      sync.Mutex
	waiting fifo[*widthCheck]
	running bool // a step is submitted
}

func (q *widthQueue) add(k *widthCheck, pool env.Queue) {
	q.mu.Lock()
	q.waiting.push(k)
	idle := !q.running
	q.running = true
	q.mu.Unlock()
	if idle {
		pool.Submit(func() { q.step(pool) })
	}
}

func (q *widthQueue) step(pool env.Queue) {
	q.mu.Lock()
	k := q.waiting.take(nil, 1)[0]
	q.mu.Unlock()
	done := k.step()
	q.mu.Lock()
	if !done {
		q.waiting.push(k)
	}
	more := q.waiting.len() > 0
	q.running = more
	q.mu.Unlock()
	if more {
		pool.Submit(func() { q.step(pool) })
	}
	if done {
		k.finish()
	}
}

// widthCheck walks the ranges of one command.
type widthCheck struct {
	r      *Replica
	finish func()

	tasks []func() (done bool) // what is left to do, in order; a call reads one page at most
	view  view                 // of the current step
	left  int                  // versions; below 0: the ranges are too wide
	err   error

	futureStamp shard.Revision // see planStamps
}

// step reads until a range needs another page, and reports whether the check is over.
func (k *widthCheck) step() (done bool) {
	k.view = k.r.store.openView()
	for !k.isOver() {
		taskDone := k.tasks[0]()
		if !taskDone {
			break
		}
		k.tasks = k.tasks[1:]
	}
	k.err = cmp.Or(k.err, k.view.Close())
	return k.isOver()
}

func (k *widthCheck) isOver() bool { return len(k.tasks) == 0 || k.err != nil || k.left < 0 }

// start queues the check of a command. finish is called on the step that ends it.
func (k *widthCheck) start(c *shard.Command, finish func()) {
	k.plan(c)
	k.finish = finish
	k.r.widthChecks.add(k, k.r.store.cfg.DiskPool)
}

// plan lists the tasks for a command.
func (k *widthCheck) plan(c *shard.Command) {
	written := shard.MaxRevision
	if c.Retry {
		written = c.StartRevision // a later attempt looks at all versions since
	}
	if c.Kind == shard.KindDeleteRange {
		k.planWalk(shard.Span{Start: c.Start, End: c.End}, written)
		return
	}
	for i := range c.Compares {
		if x := &c.Compares[i]; x.End != nil {
			k.planCount(shard.Span{Start: x.Key, End: x.End}) // it ends at the first change
		}
	}
	for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
		k.planStamps(ops)
		var deleted, appended ordered.Spans
		// A short list passes few keys that it has deleted, so these do not count.
		countsDeleted := len(ops) > shard.BatchOpsMax
		for i := range ops {
			if o := &ops[i]; countsDeleted && o.IsWrite() && !o.StoresValue() {
				k.tasks = append(k.tasks, func() bool {
					deleted.Add(shard.Span{Start: o.Key, End: shard.MaxKey(o.End, append(slices.Clip(o.Key), 0))})
					return true
				})
			}
			switch o := &ops[i]; {
			case o.End == nil || o.Kind == shard.KindDeleteAll:
			case o.Kind == shard.KindAppend:
				if c.Retry {
					appended.Add(shard.Span{Start: o.Key, End: o.End})
				}
			case o.IsWrite():
				k.planWalk(shard.Span{Start: o.Key, End: o.End}, written)
			case o.Limit == 0:
				k.planWalk(shard.Span{Start: o.Key, End: o.End}, shard.MaxRevision)
			default:
				k.planScan(o, &deleted)
			}
		}
		for span := range appended.All() {
			k.planWalk(span, written)
		}
	}
}

// planCount counts the keys in span that have a value, as far as possible by the replica's index. It is for compares,
// which rarely walk their range when they are applied (storage/written_between.go). Other ranges are better walked
// here: the dry run then jumps over their deleted keys, and holds up the shard's writes for less long.
func (k *widthCheck) planCount(span shard.Span) {
	r := k.r
	k.tasks = append(k.tasks, func() (done bool) {
		for walked := 0; walked < pageGapsMax && bytes.Compare(span.Start, span.End) < 0; walked++ {
			indexed, gap := uint64(0), &keycount.Gap{Span: span}
			if x := r.counts.Index(); x != nil {
				indexed, gap = x.Count(span, shard.Revision(r.lastRevision.Load()))
			}
			if k.left -= int(indexed); gap == nil {
				return true
			}
			keys, resume, err := k.view.Count(gap.Span, shard.MaxRevision)
			k.left, k.err, span.Start = k.left-int(keys), err, gap.End
			if resume != nil {
				span.Start = resume
			}
			if resume != nil || k.isOver() {
				return false
			}
		}
		return bytes.Compare(span.Start, span.End) >= 0
	})
}

// planWalk counts the keys in span that have a value, and all versions above a revision.
func (k *widthCheck) planWalk(span shard.Span, above shard.Revision) {
	k.tasks = append(k.tasks, func() (done bool) {
		page := span
		var keys uint64
		if keys, span.Start, k.err = k.view.Count(page, shard.MaxRevision); span.Start != nil {
			page.End = span.Start
		}
		if above == shard.MaxRevision {
			k.left -= int(keys)
		} else {
			k.countVersions(page, above)
		}
		return span.Start == nil
	})
}

// countVersions counts what View.RangeCost does, in the span of one page.
func (k *widthCheck) countVersions(page shard.Span, above shard.Revision) {
	if k.err != nil {
		return
	}
	var steps int
	steps, k.err = k.view.RangeCost(page, above, k.left+1)
	k.left -= steps
}

// planScan counts only as far as a scan with a limit gets. It passes the keys that its list has deleted.
func (k *widthCheck) planScan(o *shard.BatchOp, deleted *ordered.Spans) {
	page := storage.ScanOptions{Span: shard.Span{Start: o.Key, End: o.End}, At: shard.MaxRevision, Reverse: o.Reverse,
		KeysOnly: true, RowsMax: int(o.Limit)}
	k.tasks = append(k.tasks, func() (done bool) {
		rows, resume, err := k.view.Scan(page)
		k.err, page.RowsMax = err, page.RowsMax-len(rows)
		for i := range rows {
			if deleted.Overlaps(shard.KeyRange{Start: rows[i].Key}) {
				page.RowsMax++
			}
		}
		k.left -= len(rows)
		if o.Reverse {
			page.Span.End = resume
		} else {
			page.Span.Start = resume
		}
		return resume == nil || page.RowsMax == 0
	})
}

// planStamps notes the highest such stamp in the ranges of some appends. Most lists name one prefix again and again.
func (k *widthCheck) planStamps(ops []shard.BatchOp) {
	var last []byte
	for i := range ops {
		o := &ops[i]
		if o.Kind != shard.KindAppend || bytes.Equal(o.End, last) {
			continue
		}
		last = o.End
		var resume []byte
		k.tasks = append(k.tasks, func() (done bool) {
			keys, ok := o.KeysAbove(max(k.r.store.NewestRevision(), shard.Revision(k.r.lastRevision.Load())))
			if !ok {
				return true
			}
			keys.Start = shard.MaxKey(keys.Start, resume)
			var rows []shard.Row
			rows, resume, k.err = k.view.Scan(storage.ScanOptions{Span: shard.Span(keys), At: shard.MaxRevision,
				KeysOnly: true, RowsMax: 1})
			for _, row := range rows {
				if stamp, ok := shard.StampOf(row.Key, o.Prefix()); ok && stamp > row.Revision {
					k.futureStamp = max(k.futureStamp, stamp)
				}
			}
			return len(rows) > 0 || resume == nil
		})
	}
}

// checkFutureStamp refuses a write, unless the node has only lagged behind the revision of a stamp.
func (w *write) checkFutureStamp(c *shard.Command, stamp shard.Revision) {
	w.r.store.cfg.Revisions.IsAllocated(stamp, func(allocated bool, err error) {
		switch {
		case err != nil:
			w.finish(shard.Response{Err: shard.ErrNoRevision})
		case allocated:
			w.r.store.learnRevision(stamp)
			w.checkWidth(c)
		case len(w.r.blockingParts(c, shard.AttemptID{})) > 0: // it may be deleting the key
			w.finish(shard.Response{Err: shard.ErrBusy})
		default:
			w.finish(shard.Response{Err: &shard.InvalidError{Field: "prefix", Reason: fmt.Sprintf(
				"has a key with the stamp of revision %d, which this cluster has not reached, so readers would miss "+
					"new keys; if it was restored from another cluster, repeat `kiloraft restore --prefix` with "+
					"--min-revision; otherwise append to another prefix, or delete these keys and reset the readers' cursors",
				stamp)}})
		}
	})
}

// errManyDeletedKeys ends the first evaluation of a batch that only reads.
var errManyDeletedKeys = errors.New("a range has many deleted keys that no read has passed")

// shortScanView fails at a page that has only deleted keys. A batch cannot end at such a page, as a scan does.
type shortScanView struct {
	view
	failed bool
}

func (v *shortScanView) Scan(o storage.ScanOptions) (rows []shard.Row, resume []byte, err error) {
	if rows, resume, err = v.view.Scan(o); err == nil && len(rows) == 0 && resume != nil {
		v.failed, err = true, errManyDeletedKeys
	}
	return rows, resume, err
}

// passDeletedKeys lets a check walk the ranges of a batch that only reads, and then repeats the read, which jumps over
// the deleted keys. Otherwise the batch would hold a worker of all scans meanwhile. Nothing is refused.
func (rd *read) passDeletedKeys() {
	rd.passedDeleted = true
	k := &widthCheck{r: rd.r, left: shard.DeleteRangeVersionsMax}
	k.start(&rd.command, rd.retry)
}
