package replica

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// localShards are the shards that a store leads. No other shard answers.
type localShards struct{ h *testStore }

func (s localShards) Locate(keys []shard.KeyRange, _ time.Duration, done func([]shard.Span, error)) {
	var spans []shard.Span
	for _, r := range s.h.store.Replicas() {
		span := r.descriptor.Load().Span
		if slices.ContainsFunc(keys, func(k shard.KeyRange) bool { return k.Overlaps(shard.KeyRange(span)) }) {
			spans = append(spans, span)
		}
	}
	slices.SortFunc(spans, func(a, b shard.Span) int { return bytes.Compare(a.Start, b.Start) })
	done(spans, nil)
}

func (s localShards) Do(_ shard.Command, _ time.Duration, done func(shard.Result, error)) func() {
	done(shard.Result{}, shard.ErrUnavailable)
	return func() {}
}

func withLocalShards(h *testStore) *testStore {
	h.store.cfg.Shards = localShards{h}
	return h
}

func prepare(counter uint64, anchor string, c shard.Command) shard.Command {
	a := shard.AttemptID{Counter: counter, Node: 2, Incarnation: 1}
	c.Kind, c.Transaction = shard.KindPrepare, &shard.Transaction{Attempt: a, Age: a, Anchor: []byte(anchor), Op: shard.OpID{Session: 2, Sequence: counter}}
	return c
}

// A part whose deciding shard does not answer stays. The replica tells how old it is, and what waits for it.
func TestOldParts(t *testing.T) {
	h := withLocalShards(newTestStore(t))
	r, g := h.addShard(7, "\x02b", "\x02m")
	first := h.send(target(7), prepare(3, "\x02x", batchOf("\x02c")))
	g.apply(t)
	if p := first.response(t); p.Err != nil {
		t.Fatal(p.Err)
	}
	h.env.Advance(time.Second)
	h.send(target(7), prepare(4, "\x02x", batchOf("\x02d")))
	g.apply(t)
	h.env.Advance(OldPartAge - time.Second)
	if old := r.OldParts(); old.Count != 0 {
		t.Errorf("before it is old: %+v", old)
	}
	h.env.Advance(resolveInterval)
	h.send(target(7), get("\x02c"))
	g.confirm(nil)
	h.send(target(7), put("\x02d", "v"))
	h.env.Drain()
	if old := r.OldParts(); old.Count != 1 || old.Oldest.Attempt().Counter != 3 || old.Oldest.Age != OldPartAge || old.Blocked != 2 {
		t.Errorf("%+v", old)
	}
	s := h.store.Stats()
	if s.PartsHeld != 2 || s.Blocked != 2 || s.BlockedReads != 1 || s.BlockedWrites != 1 || s.OldestPart != OldPartAge || s.PartsRecovered != 0 || s.Puts != 1 || s.Batches != 0 {
		t.Errorf("%+v", s)
	}
	read := prepare(5, "\x02x", shard.Command{Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02e")}}, Then: batchOf("\x02f").Then})
	h.send(target(7), read)
	g.apply(t)
	for key, want := range map[string]struct {
		parts    int
		mayWrite bool
	}{"\x02c": {1, true}, "\x02e": {1, false}, "\x02g": {}} {
		seen, err := h.store.InspectKey([]byte(key))
		if err != nil || len(seen.Parts) != want.parts || len(seen.Decisions) != 0 || want.parts > 0 && seen.Parts[0].MayWrite([]byte(key)) != want.mayWrite {
			t.Errorf("key %q: %+v, %v", key, seen, err)
		}
	}
	g.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1, Leader: 2, Node: 2})
	if old, s := r.OldParts(), h.store.Stats(); old.Count != 0 || s.PartsHeld != 0 || s.Blocked != 0 {
		t.Errorf("a follower reports %+v, %+v", old, s)
	}
}

// A batch over several shards counts as one batch, whatever its shards do for it. Its slow-request line has the
// time that the other shards took, and those of operations that met its part have the time that they waited.
func TestStatsAndSlowRequestsOfATransaction(t *testing.T) {
	h, log := newSlowTest(t)
	withLocalShards(h)
	_, g := h.addShard(7, "\x02b", "\x02m")
	_, og := h.addShard(8, "\x02m", "\x02q")
	batch := h.send(target(7), batchOf("\x02c", "\x02n"))
	if s := h.store.Stats(); s.TransactionsRunning != 1 || s.Transactions != 0 {
		t.Errorf("%+v", s)
	}
	h.env.Jump(2 * time.Second)
	og.apply(t) // the prepare
	checkLog(t, log, `level=WARN msg="slow request" shard=8 kind=prepare took=2s queue=0s quorum=2s apply=0s`)
	blockedGet, blockedPut := h.send(target(8), get("\x02n")), h.send(target(8), put("\x02n", "w"))
	og.confirm(nil)
	h.env.Drain()
	h.env.Jump(3 * time.Second)
	g.apply(t) // the decision
	checkLog(t, log, `level=WARN msg="slow request" shard=7 kind=transaction took=5s queue=0s prepare=2s revision=0s quorum=3s apply=0s`)
	if seen, err := h.store.InspectKey([]byte("\x02c")); err != nil || len(seen.Decisions) != 1 || seen.Decisions[0].Revision != 1 || len(seen.Parts) != 0 {
		t.Errorf("%+v, %v", seen, err)
	}
	if p := batch.response(t); p.Err != nil || p.Result.Revision != 1 {
		t.Errorf("%+v", p)
	}
	h.env.Drain()
	og.apply(t) // the end of the part
	h.env.Drain()
	if p := blockedGet.response(t); p.Err != nil || p.Result.Revision != 1 {
		t.Errorf("%+v", p)
	}
	og.apply(t)
	if p := blockedPut.response(t); p.Err != nil || p.Result.Revision != 2 {
		t.Errorf("%+v", p)
	}
	checkLog(t, log, `level=WARN msg="slow request" shard=8 kind=get took=3s confirm=0s blocked=3s queue=0s view=0s
level=WARN msg="slow request" shard=8 kind=put took=3s queue=0s blocked=3s revision=0s quorum=0s apply=0s`)
	s := h.store.Stats()
	if s.Batches != 1 || s.Puts != 1 || s.Gets != 1 || s.Transactions != 1 || s.TransactionsRunning != 0 || s.PartsHeld != 0 || s.OldestPart != 0 {
		t.Errorf("%+v", s)
	}
}
