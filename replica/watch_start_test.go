package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestReadsWaitForAWriteThatAWatchLeavesOut(t *testing.T) {
	gets := []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02c")}}
	for _, c := range []struct {
		name  string
		after shard.Revision
		read  shard.Command
		waits bool
	}{
		{"get", 2, get("\x02c"), true},
		{"scan", 2, scan("\x02b", "\x02f"), true},
		{"batch", 2, shard.Command{Kind: shard.KindBatch, Then: gets}, true},
		{"a watch from the future", 1000, get("\x02c"), true},
		{"a key that is not watched", 2, get("\x02e"), false},
		{"a watch that has the write", 0, get("\x02c"), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newTransactionTest(t)
			g := h.groups[0]
			read := func() *answer {
				a := h.send(target(7), c.read)
				g.confirm(nil)
				h.env.Drain()
				return a
			}
			h.send(target(7), put("\x02c", "v")) // gets revision 1, and is not applied
			h.store.learnRevision(2)
			read().response(t)
			watch := shard.Command{Kind: shard.KindWatch, Start: []byte("\x02c"), End: []byte("\x02d")}
			watch.Revision = c.after
			h.stream(1).Execute(request(target(7), watch), func(shard.Response) {})
			a := read()
			if !c.waits {
				a.response(t)
				return
			}
			a.pending(t)
			g.apply(t)
			g.confirm(nil)
			h.env.Drain()
			if p := a.response(t); p.Err != nil || (c.read.Kind == shard.KindGet && !p.Result.Found) {
				t.Errorf("%+v", p)
			}
			h.revisions.next = 3
			h.send(target(7), put("\x02c", "later"))
			read().response(t)
		})
	}
}
