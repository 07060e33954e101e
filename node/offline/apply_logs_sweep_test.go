package offline

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A copy has two acknowledged large deletes: a sweep, and a part whose decision is still at the anchor. Neither one's keys may be
// written back. A third one is not decided.
func TestApplyLogsFinishesSweeps(t *testing.T) {
	e, _ := openTestStore(t)
	state, b := stateOf(t, e, 2), e.NewBatch()
	deleteAll := func(counter uint64, prefix string, keys int) *shard.Command {
		for i := range keys {
			b.PutVersion(fmt.Appendf(nil, "\x02%s/%05d", prefix, i), 100, storage.VersionHeader{KeyMeta: shard.KeyMeta{CreateRevision: 100, Version: 1}}, []byte("v"))
		}
		c := newPart(counter, "\x02k").Prepare
		c.Then = []shard.BatchOp{{Kind: shard.KindDeleteAll, Key: []byte("\x02" + prefix + "/"), End: []byte("\x02" + prefix + "0")}}
		return &c
	}
	swept := deleteAll(6, "a", offlineStepKeys+5)
	state.Parts = []*shard.Part{shard.NewSweep(swept.Transaction, swept.Then, 1950), shard.NewPart(deleteAll(7, "b", 3), 1900, true), shard.NewPart(deleteAll(8, "c", 2), 1900, true)}
	for _, p := range state.Parts {
		b.PutPart(2, p)
	}
	state.Decisions = []*shard.Decision{{Attempt: attempt(7), Revision: 5000, Held: true, Parts: [][]byte{[]byte("\x02b/")}}}
	b.PutDecision(2, state.Decisions[0])
	b.PutReplicaState(2, &state)
	b.PutGCRecord(2, []byte("no garbage"))
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	for range 2 { // the second time there is nothing to do
		if err := ApplyLogs(e); err != nil {
			t.Fatal(err)
		}
		v := e.NewView()
		rows, _, err := v.Scan(storage.ScanOptions{Span: shard.UserSpan(), At: shard.MaxRevision})
		v.Close()
		if after := stateOf(t, e, 2); err != nil || len(rows) != 2 || len(after.Parts) != 1 || after.Applied != state.Applied {
			t.Errorf("%d keys and %d parts are left at index %d: %v", len(rows), len(after.Parts), after.Applied, err)
		}
		if record, err := e.GCRecord(2); record != nil || err != nil {
			t.Errorf("GC would miss the tombstones, because its record is still %q: %v", record, err)
		}
	}
}
