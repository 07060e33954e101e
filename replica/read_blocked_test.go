package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// Whenever a part ends, the next one is there already. A read returns what the parts of its first try have written.
func TestReadEndsBesideAStreamOfParts(t *testing.T) {
	for name, read := range map[string]shard.Command{
		"get":   get("\x02g"),
		"scan":  scan("\x02f", "\x02k"),
		"batch": {Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02g")}}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTransactionTest(t)
			g := h.groups[1]
			h.do(g, put("\x02l", "v")) // the shard has a revision that the read could choose too early
			h.do(g, preparePuts(60, false, "g"))
			a := h.send(target(8), read)
			h.settle(resolveDelay, g)

			h.do(g, preparePuts(61, false, "h")) // it is not of the first try, but may write below revision 500
			h.settle(resolveDelay, g)
			a.pending(t)
			g.addToLog(t, 0, resolvePart(60, "g", 500))
			g.addToLog(t, 0, preparePuts(62, false, "g"))
			h.settle(resolveDelay, g)
			want := 1
			if name == "scan" {
				a.pending(t)
				g.addToLog(t, 0, resolvePart(61, "h", 499))
				h.settle(resolveDelay, g)
				want = 2
			}
			if p := a.response(t); p.Err != nil || p.Result.Revision != 500 || p.Result.Bytes() != want+2*len(p.Result.Rows) {
				t.Errorf("%+v", p)
			}
		})
	}
}

// A compaction may pass the revision that a read has chosen. Its caller has asked for none.
func TestChosenRevisionIsCompacted(t *testing.T) {
	h := newTransactionTest(t)
	g := h.groups[1]
	h.do(g, preparePuts(60, false, "g"))
	a := h.send(target(8), scan("\x02f", "\x02m"))
	h.settle(resolveDelay, g)
	h.do(g, preparePuts(61, false, "h"))
	g.addToLog(t, 0, resolvePart(60, "g", 500))
	h.settle(resolveDelay, g)
	g.addToLog(t, 0, resolvePart(61, "h", 600))
	g.addToLog(t, 0, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 600})
	h.settle(resolveDelay, g)
	if p := a.response(t); p.Err != nil || len(p.Result.Rows) != 2 {
		t.Errorf("%+v", p)
	}
}
