package revision

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestAnswersNameTheLastLeaseEnd(t *testing.T) {
	w, p, _, d := newDatagramClient()
	leader, back := &fakeMeta{group: &metaGroup{}, id: 1}, &fakeNetwork{}
	leader.group.elect(leader)
	oracle := leader.oracle()
	there := w.client(oracle, back)
	next := func() shard.Revision {
		r := allocate(d, 1)
		there.ReceiveDatagram(2, p.sent[len(p.sent)-1].datagram)
		leader.runAll()
		d.ReceiveDatagram(3, back.sent[len(back.sent)-1].datagram)
		return r.first
	}
	expect := func(what string, first, last shard.Revision, want bool) {
		t.Helper()
		if got := d.NoLeaseEnded(first, last); got != want {
			t.Errorf("%s: NoLeaseEnded(%d, %d) = %v", what, first, last, got)
		}
	}
	a, b := next(), next()
	expect("without an end", a, b, true)
	expect("beyond the last answer", a, b+1, false)
	oracle.NoteLeaseEnd()
	c, e := next(), next()
	expect("across an end", b, c, false)
	expect("after the end", c, e, true)
	leader.group.elect(leader) // another leader may have ended leases in between
	f, g := next(), next()
	expect("across terms", e, f, false)
	expect("in the new term", f, g, true)

	p.lost = true
	allocate(d, 1)
	w.answer(0, g+1)
	expect("answered by the router", g, g+1, false)
}
