package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestLoserOfAContendedKeyWritesNoEntry(t *testing.T) {
	h := newTransactionTest(t)
	g := h.groups[1]
	h.leavePart(g, 0, "n", "g")
	h.do(h.groups[2], put("\x02n", "n")) // its decision
	before := g.machine.(stateMachine).machine.State().Applied
	c := puts(1, "1", "c", "g")
	c.Compares = []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02g")}}
	a := h.send(target(7), c)
	h.settleAll(partAgeMin / 2)
	a.pending(t)
	h.send(target(8), resolvePart(0, "g", 1))
	h.settleAll(partAgeMin / 4)
	if p := a.response(t); p.Err != nil || p.Result.Found {
		t.Errorf("the loser was told %+v", p)
	}
	if entries := g.machine.(stateMachine).machine.State().Applied - before; entries != 1 {
		t.Errorf("%d entries, want only the winner's resolve", entries)
	}
	h.expectContent("g=g n=n ")
}
