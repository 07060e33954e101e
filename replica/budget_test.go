package replica

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// Writes hold the budget while they wait for a revision. The upper bound of revisions is advanced
// by a write, which must be accepted even then.
func TestUpperBoundIsAdvancedWhateverWaitsForIt(t *testing.T) {
	h := newTestStore(t, func(c *Config) { c.WriteBytesMax, c.ReadsMax = 4096, 1 })
	h.addShard(7, "\x02b", "\x02m")
	_, meta := h.addShard(shard.MetaID, "\x01", "\x02")
	h.revisions.held = true // as before the first advance of the upper bound in a term
	for {
		a := h.send(target(7), put("\x02c", string(make([]byte, 1000))))
		if a.times == 1 {
			break // ErrBusy
		}
	}
	advance := request(shard.Target{Shard: shard.MetaID, EpochVersion: 2, Replica: 1, Term: term}, shard.Command{Kind: shard.KindCompareAndPut, Key: []byte("\x01rev/record")})
	advance.Command = append([]byte(nil), advance.Command...)
	for range 20 { // use up the rest of the budget
		h.send(target(7), put("\x02c", ""))
	}
	a := &answer{}
	h.store.ExecuteTrusted(advance, a.take)
	h.env.Drain()
	if a.times == 1 && errors.Is(a.Err, shard.ErrBusy) || len(meta.proposals) != 1 {
		t.Errorf("the advance is refused, and nothing that holds the budget can end before it: %v", a.Err)
	}
}

// The values that batches have read stay in memory until the reply, and are bounded.
func TestResultsOfBatchesAreBounded(t *testing.T) {
	h, _, g := newTestShard(t, func(cfg *Config) { cfg.WriteBytesMax = 16 << 20 })
	w := h.send(target(7), shard.Command{Kind: shard.KindPut, Key: []byte("\x02k"), Value: bytes.Repeat([]byte("x"), 1<<20)})
	g.apply(t)
	if p := w.response(t); p.Err != nil {
		t.Fatal(p.Err)
	}
	swap := shard.Command{Kind: shard.KindBatch, // its second list may write, so the log evaluates it
		Compares: []shard.Compare{{Kind: shard.ComparePresent, Key: []byte("\x02l")}},
		Then:     []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02k")}},
		Else:     []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02k")}, {Kind: shard.KindDeleteIfPresent, Key: []byte("\x02l")}}}
	var sent []*answer
	h.sendTogether(g, func() {
		for range 200 {
			sent = append(sent, h.send(target(7), swap))
		}
	})
	g.apply(t) // all results exist before the first reply
	held, busy := 0, 0
	for _, a := range sent {
		switch p := a.response(t); {
		case errors.Is(p.Err, shard.ErrBusy):
			busy++
		case p.Err != nil:
			t.Fatal(p.Err)
		default:
			held += len(p.Result.Results[0].Value)
		}
	}
	if held > resultBytesMax || busy == 0 {
		t.Errorf("one turn held %d MiB of results; %d got ErrBusy", held>>20, busy)
	}
}

// A delete-range takes from the budget at least the bytes of its tombstones in the storage batch.
func TestDeleteRangeOfLongKeysIsBounded(t *testing.T) {
	h, _, g := newTestShard(t)
	long := bytes.Repeat([]byte("x"), 8000)
	for i := range shard.DeleteRangeMax {
		h.send(target(7), shard.Command{Kind: shard.KindPut, Key: append([]byte("\x02c"), fmt.Sprintf("%04d%s", i, long)...)})
	}
	g.apply(t)
	c := deleteRange("\x02b", "\x02m", shard.DeleteRangeMax)
	q := shard.Request{Command: shard.AppendCommand(nil, &c)}
	taken := budgetBytes(&q, &c)
	b := h.engine.NewBatch()
	defer b.Close()
	at := raftgroup.Position{Index: g.index + 1, Term: g.term}
	op := append(machine.AppendHeader(nil, machine.Header{Revision: 5000, EpochVersion: 2, HasPrevious: true}), q.Command...)
	if _, err := g.machine.Apply(b, at, op); err != nil {
		t.Fatal(err)
	}
	g.machine.EndApply(b, at) // the batch is not committed; nothing follows it
	if b.Bytes() > taken {
		t.Errorf("a delete-range that took %d B of the budget is %d B in the batch, a full budget %d MiB in one batch of at most 4096 MiB",
			taken, b.Bytes(), b.Bytes()/taken*128)
	}
}
