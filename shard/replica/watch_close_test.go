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
		h.env.run()
		g.runTurns()
		g.confirm(nil)
		h.env.run()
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
