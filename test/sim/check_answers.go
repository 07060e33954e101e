package sim

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// checkAnswers compares what clients were told with what the logs say. All operations must have
// returned, and some replica must have applied every log to its end.
func (ck *Checker) checkAnswers(h *History) {
	for _, o := range h.ops {
		switch o.Kind {
		case shard.KindPut:
			ck.checkPut(o)
		case shard.KindAllocate:
			ck.checkAllocation(o)
		}
	}
	for _, c := range h.multiOps {
		ck.checkMultiOp(c)
	}
	for _, s := range h.revisionReads {
		if want := ck.writes.model.get(s.Key, s.Revision); want.asRead() != s.version() {
			ck.Fail("a read at a revision contradicts the logs, which have found=%v %q of revision %d: %v", want.found, trimPadding(want.value), want.revision, s)
		}
	}
	h.loggedDeletes = ck.writes.deletes
	h.loggedMultiOps = ck.writes.multiOps
	h.loggedPuts = ck.writes.byValue
}

func (ck *Checker) checkPut(o *Op) {
	e := ck.writes.byValue[keyValue{o.Key, o.Value}]
	switch {
	case o.Outcome == refused && e != nil:
		ck.Fail("a write that was refused took effect as %v: %v", e, o)
	case o.Outcome == done && e == nil:
		ck.Fail("a write was acknowledged and is in no log: %v", o)
	case o.Outcome == done && e.revision != o.Revision:
		ck.Fail("a write was acknowledged with the revision of another write; it took effect as %v: %v", e, o)
	}
}

// checkAllocation rejects an allocated revision that a write has, too.
func (ck *Checker) checkAllocation(o *Op) {
	if o.Outcome != done {
		return
	}
	for r := o.Revision; r < o.Revision+o.Count; r++ {
		if e := ck.writes.byRevision[r]; e != nil {
			ck.Fail("revision %d was allocated and is also that of %v: %v", r, e, o)
		}
	}
}

// checkMultiOp compares the result of a batch or a delete-range with the log. An operation that
// wrote nothing may have been applied several times; its client got one of those results.
func (ck *Checker) checkMultiOp(c *MultiOp) {
	e, idle := ck.writes.multiOps[c.Name], ck.writes.noOps[c.Name]
	switch {
	case c.Outcome == refused && e != nil:
		ck.Fail("a write that was refused took effect as %v: %v", e, c)
	case c.Outcome != done:
	case !c.Command.MayWrite():
		// It is in no log. Its gets are all of one revision.
		if want := ck.writes.model.batch(&c.Command, c.Result.Revision+1); want.result.Found != c.Result.Found || !sameResult(&shard.Result{Results: want.result.Results}, &shard.Result{Results: c.Result.Results}) {
			ck.Fail("a batch that was read at a revision contradicts the logs: %s, and not %s: %v", formatResult(&c.Result), formatResult(&want.result), c)
		}
	case e != nil && !c.matches(e.result):
		ck.Fail("a write took effect as %v, %v, and its client got another result: %v", e, formatResult(&e.result.Result), c)
	case e == nil && c.Result.Revision != 0:
		ck.Fail("a write was acknowledged and is in no log: %v", c)
	case e == nil && c.failedAt() != 0:
		ck.checkFailedGuard(c)
	case e == nil:
		for _, r := range idle {
			if c.matches(r) {
				return
			}
		}
		if c.Command.GuardedKey() != nil && !c.Result.Found {
			ck.checkFailedGuard(c)
			return
		}
		ck.Fail("a result is none of the %d in the log: %v", len(idle), c)
	}
}

// failedAt returns the revision at which a batch says that a compare has failed, or 0.
func (c *MultiOp) failedAt() shard.Revision {
	if c.Command.Kind != shard.KindBatch || c.Outcome != done {
		return 0
	}
	return c.Result.ReadAt
}

// checkFailedGuard checks a batch that its leader has answered as a read.
func (ck *Checker) checkFailedGuard(c *MultiOp) {
	at := c.Result.ReadAt
	want := ck.writes.model.batch(&c.Command, at+1).result
	if want.Found || !sameResult(&shard.Result{Results: want.Results}, &shard.Result{Results: c.Result.Results}) {
		ck.Fail("a guarded write that failed at revision %d contradicts the logs, which have %s: %v", at, formatResult(&want), c)
	}
}

// matches reports whether the client got the logged result. A delete-range that reached the end
// of its shard resumes in the next one.
func (c *MultiOp) matches(l *loggedResult) bool {
	want := l.Result
	if want.Resume == nil && c.Command.Kind == shard.KindDeleteRange && bytes.Compare(l.end, c.Command.End) < 0 {
		want.Resume = l.end
	}
	return sameResult(&want, &c.Result)
}

// checkKeyMeta compares create revision, version and lease of what a get or a scan has found with the logs.
// Other checks say whether it should have found these versions.
func (ck *Checker) checkKeyMeta(c *shard.Command, res *shard.Result) {
	rows := res.Rows
	if c.Kind == shard.KindGet && res.Found {
		rows = []shard.Row{{Key: c.Key, Revision: res.Revision, KeyMeta: res.KeyMeta}}
	}
	for _, row := range rows {
		if want := ck.writes.model.get(string(row.Key), row.Revision); want.revision == row.Revision && want.meta != row.KeyMeta {
			ck.Fail("a read of %q contradicts the logs: %v has %+v, not %+v", row.Key, want, want.meta, row.KeyMeta)
		}
	}
}

// checkCount compares the number of keys that a page has counted at a revision with the logs.
func (ck *Checker) checkCount(page shard.Span, rev shard.Revision, count uint64) {
	want := uint64(0)
	for _, key := range ck.writes.model.keys {
		if page.Contains([]byte(key)) && ck.writes.model.get(key, rev).found {
			want++
		}
	}
	if count != want {
		ck.Fail("a count at revision %d contradicts the logs: %v has %d keys, not %d", rev, page, want, count)
	}
}
