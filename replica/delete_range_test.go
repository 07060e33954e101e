package replica

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// putOldKeys puts n keys that were written or removed long ago into the store.
func (h *testStore) putOldKeys(n int, removed bool) {
	h.t.Helper()
	b := h.engine.NewBatch()
	for i := range n {
		b.PutVersion([]byte(fmt.Sprintf("\x02c%06d", i)), 1, storage.VersionHeader{Tombstone: removed}, nil)
	}
	if err := h.engine.Commit(b); err != nil {
		h.t.Fatal(err)
	}
}

// Deleted keys do not make a range too wide.
func TestRangesOverManyDeletedKeys(t *testing.T) {
	h, _, g := newTestShard(t)
	h.putOldKeys(shard.DeleteRangeVersionsMax+1, true)
	h.revisions.next = 5
	start, end := []byte("\x02b"), []byte("\x02m")
	first, last, compare := batchOf("\x02k"), batchOf("\x02k"), batchOf("\x02k")
	first.Then = append(first.Then, shard.BatchOp{Kind: shard.KindScan, Key: start, End: end, Limit: 1})
	last.Then = append(last.Then, shard.BatchOp{Kind: shard.KindScan, Key: start, End: end, Limit: 2, Reverse: true})
	compare.Compares = []shard.Compare{{Kind: shard.CompareUnchanged, Key: start, End: []byte("\x02d"), Revision: 2}}
	for i, c := range []shard.Command{first, last, compare, deleteRange("\x02b", "\x02m", 9)} {
		a := h.send(target(7), c)
		h.env.Drain()
		g.apply(t)
		if p := a.response(t); p.Err != nil || p.Result.Revision == 0 {
			t.Errorf("command %d: %+v", i, p)
		}
	}
	h.checkIdle()
}

// A delete-range over too many keys is not proposed: each replica would have to walk them.
func TestDeleteRangeOverManyKeysIsNotProposed(t *testing.T) {
	const keys = shard.DeleteRangeVersionsMax
	h, _, g := newTestShard(t)
	h.putOldKeys(keys, false)
	h.revisions.next = 5
	h.do(g, put("\x02b", "before"))
	h.do(g, put("\x02d", "after"))

	again := deleteRange("\x02b", "\x02m", 9)
	again.Retry, again.StartRevision = true, 7
	for _, c := range []struct {
		c    shard.Command
		want error
	}{
		{deleteRange("\x02b", "\x02m", 9), shard.ErrRangeTooWide},
		// An earlier attempt may have been applied before the range was too wide.
		{again, shard.ErrUndetermined},
	} {
		a := h.send(target(7), c.c)
		a.pending(t) // the width is checked in a step of its own
		h.env.Drain()
		if p := a.response(t); !errors.Is(p.Err, c.want) || len(g.proposals) != 0 {
			t.Errorf("%+v, %d proposals", p, len(g.proposals))
		}
	}
	// Page by page, as the client library does it, the range can be deleted.
	var deleted uint64
	pages := 0
	for start := []byte("\x02b"); start != nil; pages++ {
		q := scan(string(start), "\x02m")
		q.Limit, q.KeysOnly = shard.DeleteRangeMax, true
		page := h.read(g, q)
		if page.Err != nil {
			t.Fatal(page.Err)
		}
		if rows := page.Result.Rows; len(rows) > 0 {
			a := h.send(target(7), deleteRange(string(rows[0].Key), string(rows[len(rows)-1].Key)+"\x00", shard.DeleteRangeMax))
			h.env.Drain()
			g.apply(t)
			p := a.response(t)
			if p.Err != nil || p.Result.Resume != nil {
				t.Fatalf("%+v", p)
			}
			deleted += p.Result.Count
		}
		start = page.Result.Resume
		if start != nil && bytes.Compare(start, []byte("\x02m")) >= 0 {
			break
		}
	}
	if deleted != keys+2 || pages < keys/shard.DeleteRangeMax {
		t.Errorf("%d keys were deleted in %d pages", deleted, pages)
	}
	h.checkIdle()
}

// A first attempt is bounded by the keys of its range, a later one by all
// versions since its start revision.
func TestDeleteRangeWidthBound(t *testing.T) {
	h, _, g := newTestShard(t)
	h.revisions.next = 5
	h.putOldKeys(shard.DeleteRangeVersionsMax-1, false) // the second attempt also counts the tombstone of the first
	try := func(c shard.Command) error {
		t.Helper()
		a := h.send(target(7), c)
		h.env.Drain()
		g.apply(t)
		return a.response(t).Err
	}
	if err := try(deleteRange("\x02b", "\x02m", 1)); err != nil {
		t.Error(err)
	}
	again := deleteRange("\x02b", "\x02m", 1)
	again.Retry, again.StartRevision = true, 5
	if err := try(again); err != nil {
		t.Error(err)
	}
	for _, key := range []string{"\x02d", "\x02e", "\x02f", "\x02g"} {
		h.do(g, put(key, "value"))
	}
	if err := try(deleteRange("\x02b", "\x02m", 9)); err != shard.ErrRangeTooWide {
		t.Error(err)
	}
	if err := try(deleteRange("\x02b", "\x02d", 9)); err != nil {
		t.Error(err)
	}
	narrow := deleteRange("\x02d", "\x02e", 9)
	narrow.Retry, narrow.StartRevision = true, 5
	for n := 1; n < shard.DeleteRangeVersionsMax; n += 1000 {
		b := h.engine.NewBatch()
		for i := range 1000 {
			b.PutVersion([]byte("\x02d"), shard.Revision(10_000+n+i), storage.VersionHeader{}, nil)
		}
		if err := h.engine.Commit(b); err != nil {
			t.Fatal(err)
		}
	}
	if err := try(narrow); !errors.As(err, new(*shard.OutcomeLostError)) {
		t.Error(err)
	}
	narrow.StartRevision = 60_000 // earlier versions are not looked at
	h.revisions.next = 70_000
	if err := try(narrow); err != nil {
		t.Error(err)
	}
	h.checkIdle()
}

// If the range cannot be read, the delete-range is not proposed.
func TestDeleteRangeWhoseStoreCannotBeRead(t *testing.T) {
	h, _, g := newTestShard(t)
	h.store.openView = func() view { return brokenView{} }
	a := h.send(target(7), deleteRange("\x02b", "\x02m", 9))
	h.env.Drain()
	if p := a.response(t); !errors.Is(p.Err, shard.ErrUnavailable) || len(g.proposals) != 0 {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}

// If the term ends while the width is checked, the delete-range fails at once, instead of waiting
// for what an earlier leadership has in the log.
func TestTermEndsWhileDeleteRangeIsChecked(t *testing.T) {
	h, _, g := newTestShard(t)
	logged := h.send(target(7), put("\x02k", "in the log"))
	a := h.send(target(7), deleteRange("\x02b", "\x02m", 9))
	g.follow()
	h.env.Drain()
	var notLeader *shard.NotLeaderError
	if p := a.response(t); !errors.As(p.Err, &notLeader) {
		t.Errorf("%+v", p)
	}
	logged.pending(t)
}

// A newer stream cancels a delete-range whose width is being checked, like any write that waits.
func TestStreamIsSupersededWhileDeleteRangeIsChecked(t *testing.T) {
	h, _, g := newTestShard(t)
	a := h.stream(1).send(t, target(7), deleteRange("\x02b", "\x02m", 9))
	h.stream(2)
	h.env.Drain()
	g.apply(t)
	if p := a.response(t); !errors.Is(p.Err, shard.ErrDropped) {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}

// pageCountingView counts the pages that end before their span does.
type pageCountingView struct {
	*storage.View
	unfinished *int
}

func (v pageCountingView) Count(span shard.Span, at shard.Revision) (uint64, []byte, error) {
	keys, resume, err := v.View.Count(span, at)
	if resume != nil {
		*v.unfinished++
	}
	return keys, resume, err
}

// The checks of a replica pass its deleted keys once between them, and a narrow range does not wait for all of that.
func TestWidthChecksShareTheirWalk(t *testing.T) {
	const pages = 3 // that deleted keys fill
	h, _, g := newTestShard(t)
	h.putOldKeys(pages*20_000+1, true)
	h.revisions.next = 5
	unfinished := 0
	h.store.openView = func() view { return pageCountingView{h.engine.NewView(), &unfinished} }
	wide, narrow := deleteRange("\x02b", "\x02m", 9), deleteRange("\x02k", "\x02l", 9)
	answers := []*answer{h.send(target(7), wide), h.send(target(7), wide), h.send(target(7), narrow)}
	h.env.Drain()
	if first := g.proposals[0].Body; !bytes.HasSuffix(first, narrow.End) {
		t.Errorf("the first proposal is %q", first)
	}
	if unfinished == 0 || unfinished > pages {
		t.Errorf("%d full pages, want at most %d", unfinished, pages)
	}
	for range answers {
		g.apply(t)
		h.env.Drain()
	}
	for i, a := range answers {
		if p := a.response(t); p.Err != nil {
			t.Errorf("command %d: %v", i, p.Err)
		}
	}
	h.checkIdle()
}
