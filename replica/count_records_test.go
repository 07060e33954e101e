package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// newSavedCountTest has 200 keys, and the records of their index.
func newSavedCountTest(t *testing.T) *countTest {
	h := newCountTest(t)
	h.fill(0, 200)
	h.settle()
	return h
}

func (h *countTest) records() (n int) {
	if err := h.engine.CountRecords(countedShard, func(_, _ []byte) error { n++; return nil }); err != nil {
		h.t.Fatal(err)
	}
	return n
}

func (h *countTest) commit(stage func(*storage.Batch)) {
	b := h.engine.NewBatch()
	stage(b)
	if err := h.engine.Commit(b); err != nil {
		h.t.Fatal(err)
	}
}

// addUnseenKey writes a key behind the back of the index.
func (h *countTest) addUnseenKey() {
	h.commit(func(b *storage.Batch) { b.PutVersion([]byte(countedKey(2000)), 2, storage.VersionHeader{}, nil) })
}

// expectAfterAStart counts the whole shard, and compares how many keys the start has read.
func (h *countTest) expectAfterAStart(keys, indexed uint64) {
	h.t.Helper()
	before := h.store.Stats().KeysIndexed
	h.restart()
	h.g.lead(term)
	h.expect("\x02", string(h.r.descriptor.Load().Span.End), 0, keys, 0)
	if got := h.store.Stats().KeysIndexed - before; got != indexed {
		h.t.Errorf("%d keys were indexed, want %d", got, indexed)
	}
}

func TestCountAfterAStartReadsNoKey(t *testing.T) {
	h := newSavedCountTest(t)
	h.fill(200, 205)
	h.expectAfterAStart(205, 0)
}

func TestCountBeforeTheLastCreateOfALoadedSegment(t *testing.T) {
	h := newSavedCountTest(t)
	earlier := h.fill(200, 202)
	h.fill(202, 205)
	h.expectAfterAStart(205, 0)
	h.expect("\x02", "\x03", earlier, 202, segmentKeys)
}

// A replica applies the rest of its log before it knows a leader, and so before it would begin an index.
func TestLoadedIndexSeesTheFirstEntry(t *testing.T) {
	h := newSavedCountTest(t)
	h.send(h.target(), put(countedKey(200), "v"))
	h.env.Drain()
	unapplied := h.g.proposals
	h.restart()
	h.g.term, h.g.proposals = term, unapplied
	h.g.applyAll(t)
	h.expectAfterAStart(201, 0)
}

func TestStartRightAfterASplit(t *testing.T) {
	h := newSavedCountTest(t)
	if _, err := h.splitAt(h.r, h.g, -1, countedKey(100)); err != nil {
		t.Fatal(err)
	}
	h.expectAfterAStart(100, 100%segmentKeys)
	if got, want := h.records(), 2*(100/segmentKeys+1); got != want {
		t.Errorf("%d records, want %d", got, want)
	}
}

func TestStartRightAfterASnapshot(t *testing.T) {
	h := newSavedCountTest(t)
	h.g.machine.InstallBegin()
	h.addUnseenKey()
	h.expectAfterAStart(201, 201)
}

func TestRemovalDeletesTheIndex(t *testing.T) {
	h := newSavedCountTest(t)
	h.commit(func(b *storage.Batch) {
		if err := h.engine.StageRemoval(b, countedShard, 100); err != nil {
			t.Fatal(err)
		}
	})
	if n := h.records(); n != 0 {
		t.Errorf("%d records are left", n)
	}
}

func TestDamagedIndexIsBuiltAnew(t *testing.T) {
	h := newSavedCountTest(t)
	h.store.cfg.Counts.Mismatch = nil
	h.commit(func(b *storage.Batch) { b.PutCountRecord(countedShard, []byte{1, 2}, []byte("\x01\x63\x01four")) })
	h.expectAfterAStart(200, 200)
	h.expectAfterAStart(200, 0)
}

func (h *countTest) checkConsistency() {
	h.store.CheckConsistency(countedShard, func(uint64, error) {})
	h.g.apply(h.t)
}

func TestCheckMendsAWrongIndex(t *testing.T) {
	h := newSavedCountTest(t)
	h.checkConsistency()
	h.write(h.g, countedKey(200), "after the check's view")
	h.runFor(time.Second, h.g)

	h.store.cfg.Counts.Mismatch = nil
	h.addUnseenKey()
	h.expectAfterAStart(201, 0)
	h.checkConsistency()
	h.runFor(time.Second, h.g)
	h.settle()
	h.expectAfterAStart(202, 0)
}

func TestFollowerWithoutIndexLeavesCountsToItsLeader(t *testing.T) {
	h := newCountTest(t)
	filled := h.fill(0, 100)
	h.g.machine.LeaderChanged(raftgroup.Leadership{Term: term, Leader: 2, Node: 2})
	count := func() *answer {
		defer h.env.Drain()
		return h.send(h.target(), shard.Command{Kind: shard.KindScan, Start: []byte("\x02"), End: []byte("\x03"),
			Revision: filled, CountOnly: true, AnyReplica: true})
	}
	if e, ok := errors.AsType[*shard.NotLeaderError](count().response(t).Err); !ok || e.Leader.Node != 2 {
		t.Errorf("with a leader: %v", e)
	}
	h.g.machine.LeaderChanged(raftgroup.Leadership{Term: term})
	alone := count()
	h.settle()
	h.g.machine.LeaderChanged(raftgroup.Leadership{Term: term, Leader: 2, Node: 2})
	for _, a := range []*answer{alone, count()} {
		if p := a.response(t); p.Err != nil || p.Result.Count != 100 {
			t.Errorf("%+v", p)
		}
	}
}
