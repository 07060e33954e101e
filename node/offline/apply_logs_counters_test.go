package offline

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// Two parts share a counter, and the later attempt has the earlier revision.
func TestApplyLogsEndsPartsInTheOrderOfRevisions(t *testing.T) {
	e, _ := openTestStore(t)
	state, b, key := stateOf(t, e, 2), e.NewBatch(), []byte("\x02a")
	state.Parts, state.Decisions = nil, nil
	for i, revision := range []shard.Revision{5001, 5000} {
		c := newPart(uint64(7+i), "\x02k").Prepare
		c.Then, c.Transaction.SharesCounters = []shard.BatchOp{{Kind: shard.KindAdd, Key: key, Delta: int64(1 + i)}}, true
		p := shard.NewPart(&c, 1900, true)
		d := &shard.Decision{Attempt: p.Attempt(), Revision: revision, Held: true, Parts: [][]byte{key}, SharesCounters: true}
		state.Parts, state.Decisions = append(state.Parts, p), append(state.Decisions, d)
		b.PutPart(2, p)
		b.PutDecision(2, d)
	}
	b.PutReplicaState(2, &state)
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	if err := ApplyLogs(e); err != nil {
		t.Fatal(err)
	}
	v := e.NewView()
	defer v.Close()
	for at, want := range map[shard.Revision]string{5000: "2", 5001: "3"} {
		if row, _, err := v.Row(key, at); err != nil || string(row.Value) != want {
			t.Errorf("at revision %d the counter is %q: %v", at, row.Value, err)
		}
	}
}
