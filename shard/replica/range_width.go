package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/ordered"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// checkWidth bounds what the ranges of a delete-range or of a batch cost when it is applied, before it is
// proposed.
//
// The state machine walks the ranges on the group's turn, and every replica must find the same keys.
// It cannot stop after a fixed number of versions: the keys' tombstones below the GC threshold
// differ between replicas, because each replica collects garbage for itself. So the leader walks
// the ranges first, from a view and on a step of its own.
//
// Invariant: before a write with ranges is proposed, the leader has found at most DeleteRangeVersionsMax
// keys with values in them. A later attempt also counts the versions since its start revision.
//
// Deleted keys do not count: no caller could narrow a range that is empty. A replica passes each of them
// once, and jumps over them afterwards (storage/dead_spans.go). A binary from before cluster version 3 passes
// them every time, so until that version is active they count.
//
// A range that is deleted counts whole, and not only the keys that are removed, because a later attempt
// looks in all of it for what earlier ones wrote. And the leader refuses a wide range instead of
// narrowing it: with the unchanged range a later attempt finds exactly what an earlier one did.
func (w *write) checkWidth(c *shard.Command) {
	own, s := *c, w.r.store
	if t := c.Transaction; t != nil {
		own.Retry, own.StartRevision = t.Retry, t.StartRevision // the command's are those of its sender
	}
	s.cfg.DiskPool.Submit(func() {
		err := s.checkWidth(&own)
		switch {
		case err == nil:
			w.enter()
			return
		case own.Retry && err == shard.ErrRangeTooWide:
			// An earlier attempt may have been applied before the range became too wide.
			err = &shard.OutcomeLostError{Reason: "its range has become too wide to look for it"}
		}
		w.finish(shard.Response{Err: err})
	})
}

func (s *Store) checkWidth(c *shard.Command) error {
	v := s.openView()
	k := widthCheck{view: v, left: shard.DeleteRangeVersionsMax, tombstones: !s.gate.IsActive(clusterversion.V3)}
	if isSoleDelete(c) && s.gate.IsActive(clusterversion.V6) {
		k.left = shard.DeleteRangeMax
		k.command(c)
		k.tooManyDeletes = k.left < 0
	} else {
		k.command(c)
	}
	if err := v.Close(); k.err == nil {
		k.err = err
	}
	switch {
	case k.err != nil:
		s.cfg.Logger.Error("failed to read the key ranges of a write", "error", k.err)
		return shard.ErrUnavailable
	case k.tooManyDeletes:
		return (&shard.BatchSize{Deleted: shard.DeleteRangeMax + 1}).Refusal()
	case k.left < 0:
		return shard.ErrRangeTooWide
	}
	return nil
}

// isSoleDelete reports whether a first attempt does nothing but delete a range. The state machine would refuse it beyond
// DeleteRangeMax keys, so the leader does: a large delete begins with that refusal, and should not walk its keys for it.
func isSoleDelete(c *shard.Command) bool {
	return !c.Retry && len(c.Compares)+len(c.Else) == 0 && len(c.Then) == 1 && c.Then[0].Kind == shard.KindDeleteRange
}

// widthCheck walks the ranges of one write.
type widthCheck struct {
	view view
	left int // steps; below 0: the ranges are too wide
	err  error

	tombstones     bool // count, too
	tooManyDeletes bool // for one batch
}

func (k *widthCheck) command(c *shard.Command) {
	written := shard.MaxRevision
	if c.Retry {
		written = c.StartRevision // a later attempt looks at all versions since
	}
	if c.Kind == shard.KindDeleteRange {
		k.walk(shard.Span{Start: c.Start, End: c.End}, written)
		return
	}
	for i := range c.Compares {
		switch x := &c.Compares[i]; {
		case x.End == nil:
		case k.tombstones:
			k.walk(shard.Span{Start: x.Key, End: x.End}, x.Revision)
		default:
			k.walk(shard.Span{Start: x.Key, End: x.End}, shard.MaxRevision) // it ends at the first change
		}
	}
	for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
		var deleted ordered.Spans
		// A short list passes few keys that it has deleted, and earlier cluster versions do not count them.
		countsDeleted := len(ops) > shard.BatchOpsMax
		for i := range ops {
			if o := &ops[i]; countsDeleted && o.IsWrite() && o.Kind != shard.KindPut {
				deleted.Add(shard.Span{Start: o.Key, End: shard.MaxKey(o.End, append(slices.Clip(o.Key), 0))})
			}
			switch o := &ops[i]; {
			case o.End == nil || o.Kind == shard.KindDeleteAll:
			case o.IsWrite():
				k.walk(shard.Span{Start: o.Key, End: o.End}, written)
			case o.Limit == 0:
				k.walk(shard.Span{Start: o.Key, End: o.End}, shard.MaxRevision)
			default:
				k.scan(o, &deleted)
			}
		}
	}
}

// walk counts the keys in span that have a value, and all versions above a revision.
func (k *widthCheck) walk(span shard.Span, above shard.Revision) {
	if k.err != nil || k.left < 0 {
		return
	}
	cost, steps := k.view.RangeCost, 0
	if k.tombstones {
		cost = k.view.RangeCostWithTombstones
	}
	steps, k.err = cost(span, above, k.left+1)
	k.left -= steps
}

// scan counts only as far as a scan with a limit gets. It passes the keys that its list has deleted.
func (k *widthCheck) scan(o *shard.BatchOp, deleted *ordered.Spans) {
	page := storage.ScanOptions{Span: shard.Span{Start: o.Key, End: o.End}, At: shard.MaxRevision, Reverse: o.Reverse, KeysOnly: true, RowsMax: int(o.Limit)}
	for k.err == nil && k.left >= 0 && page.RowsMax > 0 {
		rows, resume, err := k.view.Scan(page)
		k.err, page.RowsMax = err, page.RowsMax-len(rows)
		for i := range rows {
			if deleted.Overlaps(shard.KeyRange{Start: rows[i].Key}) {
				page.RowsMax++
			}
		}
		if k.tombstones {
			k.walk(passedBy(&page, rows, resume), shard.MaxRevision)
		} else {
			k.left -= len(rows)
		}
		switch {
		case resume == nil:
			return
		case o.Reverse:
			page.Span.End = resume
		default:
			page.Span.Start = resume
		}
	}
}

// passedBy returns the span in which a page has found its rows. page.RowsMax is what remains of the limit.
func passedBy(page *storage.ScanOptions, rows []shard.Row, resume []byte) shard.Span {
	span := page.Span
	switch {
	case page.RowsMax == 0 && page.Reverse:
		span.Start = rows[len(rows)-1].Key
	case page.RowsMax == 0:
		span.End = slices.Concat(rows[len(rows)-1].Key, []byte{0})
	case resume != nil && page.Reverse:
		span.Start = resume
	case resume != nil:
		span.End = resume
	}
	return span
}
