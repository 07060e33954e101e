package machine

import (
	"bytes"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// A check changes no state. A digest is of the state as of its command: with what the same
// turn applied before it, without what it applied after it.
func TestChecksChangeNothing(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	b.must(versioned(5, 1, put("k", "v")))
	before := *b.m.State()
	res := b.must(operation(0, 2, shard.Command{Kind: shard.KindComputeDigest}))
	index, ok := res.Detail.(uint64)
	if !ok || index == 0 || res.Err != nil {
		t.Fatalf("%+v", res)
	}
	b.must(versioned(9, 2, put("k", "w")))
	b.must(operation(0, 2, shard.Command{Kind: shard.KindCompareDigest, DigestIndex: index, DigestApplied: 77, Value: []byte("digest")}))
	checks := b.m.TakeChecks()
	if len(checks) != 2 || checks[0].Position.Index != index || checks[0].State.LastRevision != 5 || checks[0].State.Versions != before.Versions ||
		checks[1].State != nil || checks[1].DigestIndex != index || checks[1].DigestApplied != 77 || !bytes.Equal(checks[1].Digest, []byte("digest")) {
		t.Errorf("%+v", checks)
	}
	if again := b.m.TakeChecks(); len(again) != 0 {
		t.Errorf("returned twice: %+v", again)
	}
	if s := b.m.State(); s.LastRevision != 9 || s.Versions != before.Versions+1 || s.GCThreshold != before.GCThreshold {
		t.Errorf("%+v, before %+v", s, before)
	}
	if got := describe(b.must(operation(0, 1, shard.Command{Kind: shard.KindComputeDigest}))); got != "*shard.WrongShardError: "+wrongShard {
		t.Errorf("in an earlier epoch: %s", got)
	}
	if checks := b.m.TakeChecks(); len(checks) != 0 {
		t.Errorf("a refused one was added: %+v", checks)
	}
}

// The index of an entry names a check, so an entry has one digest. A second command that
// asks for one in the same entry gets the same index.
func TestAnEntryHasOneDigest(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	at := raftgroup.Position{Index: b.m.Applied().Index + 1, Term: 5}
	batch := b.engine.NewBatch()
	var indexes []any
	for _, op := range [][]byte{operation(0, 2, shard.Command{Kind: shard.KindComputeDigest}), versioned(5, 1, put("k", "v")), operation(0, 2, shard.Command{Kind: shard.KindComputeDigest})} {
		res, err := b.m.Apply(batch, at, op)
		if err != nil || res.Err != nil {
			t.Fatal(res, err)
		}
		indexes = append(indexes, res.Detail)
	}
	if indexes[0] != indexes[2] || indexes[0] != any(at.Index) {
		t.Errorf("they got %v", indexes)
	}
	if checks := b.m.TakeChecks(); len(checks) != 1 || checks[0].State.LastRevision == 5 {
		t.Errorf("%+v", checks)
	}
}
