package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// The answer with revision 1 is late, and the node hears of revision 2 by another shard. The write's shard is not
// closed up to 2 until the write has its revision, and is applied.
func TestCloseWaitsForOwnWrites(t *testing.T) {
	h := newTransactionTest(t)
	g, st := h.groups[0], h.stream(1)
	var closed shard.Revision
	var events []shard.Event
	q := request(target(7), shard.Command{Kind: shard.KindWatch, Start: []byte("\x02b"), End: []byte("\x02f"), Bytes: shard.WatchCreditMax})
	st.Execute(q, func(p shard.Response) {
		closed = p.Result.Revision
		events, _ = shard.DecodeEvents(events, p.Result.Clone().Value)
	})
	expect := func(when string, wantClosed shard.Revision, wantEvents int) {
		t.Helper()
		h.env.Drain()
		g.runTurns()
		g.confirm(nil)
		h.env.Drain()
		if closed != wantClosed || len(events) != wantEvents {
			t.Errorf("%s: closed up to %d with %d events", when, closed, len(events))
		}
	}
	h.revisions.held = true
	h.send(target(7), put("\x02c", "v"))
	h.groups[1].addToLog(t, 2, put("\x02g", "v"))
	h.groups[1].apply(t)
	st.Execute(shard.Request{ID: q.ID, Command: shard.AppendCommand(nil, &shard.Command{Kind: shard.KindWatchControl, Revision: 2})}, nil)
	expect("during the allocation", 0, 0)
	h.revisions.release(t)
	expect("while the write is proposed", 0, 0)
	g.apply(t)
	expect("in the end", 2, 1)
}

// idleWatch is a watch of one shard whose leader is settled. Another node has allocated the revisions up to 9.
type idleWatch struct {
	*transactionTest
	group  *fakeGroup
	stream *Stream
	id     uint64
	closed shard.Revision
	events []shard.Event
	err    error
}

func newIdleWatch(t *testing.T, trusted bool) *idleWatch {
	w := &idleWatch{transactionTest: newTransactionTest(t)}
	w.group = w.groups[0]
	w.stream, _ = w.store.OpenStream(1, 1, trusted)
	q := request(target(7), shard.Command{Kind: shard.KindWatch, Start: []byte("\x02b"), End: []byte("\x02f"), Watch: shard.WatchPrevious, Bytes: shard.WatchCreditMax})
	w.id = q.ID
	w.stream.Execute(q, func(p shard.Response) {
		w.closed, w.err = p.Result.Revision, p.Err
		w.events, _ = shard.DecodeEvents(w.events, p.Result.Clone().Value)
	})
	w.env.Drain()
	w.group.runTurns()
	w.env.Drain()
	w.group.settled, w.revisions.next = true, 9
	return w
}

func (w *idleWatch) ask(r shard.Revision) {
	w.stream.Execute(shard.Request{ID: w.id, Command: shard.AppendCommand(nil, &shard.Command{Kind: shard.KindWatchControl, Revision: r})}, nil)
	w.env.Drain()
}

func TestIdleShardIsClosedWithoutATurnOrTheOracle(t *testing.T) {
	w := newIdleWatch(t, true)
	w.revisions.held = true
	w.ask(9)
	if turns := len(w.group.reads) + len(w.group.turnRequests); w.closed != 9 || turns != 0 || len(w.revisions.allocations) != 0 {
		t.Errorf("closed up to %d with %d turns and %d requests to the oracle", w.closed, turns, len(w.revisions.allocations))
	}
	w.group.settled = false
	if w.ask(10); w.closed != 9 || len(w.group.reads) != 1 {
		t.Errorf("a leader that is not settled has closed up to %d, and asks its group %d times", w.closed, len(w.group.reads))
	}
}

// As a follower the replica was closed up to revision 20. It leads now, and its node knows only revision 9.
func TestNewFeedBeginsWithTheKnownPartOfAnEarlierClosedRevision(t *testing.T) {
	h := newTransactionTest(t)
	h.store.learnRevision(9)
	h.groups[0].replica().closed.Keep(closedAt(20, 0))
	var closed shard.Revision
	watch := shard.Command{Kind: shard.KindWatch, Start: []byte("\x02b"), End: []byte("\x02f"), Revision: 9,
		Watch: shard.WatchConfirmsStart, Bytes: shard.WatchCreditMax}
	h.stream(1).Execute(request(target(7), watch), func(p shard.Response) { closed = p.Result.Revision })
	h.env.Drain()
	h.groups[0].runTurns()
	if h.env.Drain(); closed != 9 {
		t.Errorf("closed up to %d", closed)
	}
}

func TestClientCannotCloseAFutureRevision(t *testing.T) {
	w := newIdleWatch(t, false)
	if w.ask(9); w.closed != 9 || len(w.group.reads) != 0 {
		t.Errorf("closed up to %d with %d turns: %v", w.closed, len(w.group.reads), w.err)
	}
	if w.ask(10); w.err != shard.ErrFutureRevision || w.store.NewestRevision() != 9 {
		t.Errorf("error %v, and the node's newest revision is %d", w.err, w.store.NewestRevision())
	}
}

func TestPreviousValueOfAWatchedKeyIsReadOnce(t *testing.T) {
	w := newIdleWatch(t, true)
	remove := shard.Command{Kind: shard.KindDelete, Key: []byte("\x02c")}
	for _, c := range []shard.Command{put("\x02c", "a"), put("\x02c", "b"), put("\x02c", "c"), put("\x02c", "d"), remove, put("\x02c", "e"), put("\x02c", "f")} {
		w.send(target(7), c)
		w.env.Drain()
		w.group.apply(t)
		w.env.Drain()
	}
	var replaced []byte
	for i, e := range w.events {
		if p := e.Previous; p != nil && p.Revision == w.events[i-1].Revision && p.KeyMeta == w.events[i-1].KeyMeta {
			replaced = append(replaced, p.Value...)
		}
	}
	// The store is read for the first update of each of the key's two lives, and for the delete.
	if reads := w.store.WatchStats().PreviousReads; string(replaced) != "abcde" || reads != 3 {
		t.Errorf("previous values %q with %d reads", replaced, reads)
	}
}
