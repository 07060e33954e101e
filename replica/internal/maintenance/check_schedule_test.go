package maintenance

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// applyCheck applies a command of a consistency check.
func (r *fakeReplica) applyCheck(c *shard.Command) {
	check := machine.Check{DigestIndex: c.DigestIndex, DigestApplied: c.DigestApplied, Digest: c.Value}
	if c.Kind == shard.KindComputeDigest {
		r.store.checked = append(r.store.checked, r.shardID)
		check.State, check.Position.Index = new(r.state), uint64(len(r.store.checked))
	}
	r.ChecksApplied([]machine.Check{check})
}

// newCheckedStore returns a store with shards 7 to 10, each with so many KiB.
func newCheckedStore(t *testing.T, keys int) *testStore {
	h := newTestStore(t, time.Second)
	t.Cleanup(func() { h.Close() })
	for i := range 4 {
		r := h.addShard(shard.ID(7+i), numberedKey(i*keys), numberedKey((i+1)*keys))
		r.Created()
		r.writeKeys(i*keys, keys, 1)
	}
	return h
}

func TestChecksTakeATenthOfTheTime(t *testing.T) {
	cputest.Long(t)
	h := newCheckedStore(t, 2048) // a digest takes a sixteenth of a second
	h.SetCheckInterval(time.Millisecond)
	h.runFor(20 * time.Second)
	if n := len(h.checked); n < 29 || n > 33 {
		t.Errorf("%d checks, want about 32", n)
	}
	// The other leaders get their fraction of the time, and their checks do not hold this node's back.
	for _, r := range h.replicas[1:] {
		r.status.Leading = false
	}
	h.checked = nil
	for range 40 {
		h.replicas[1].applyCheck(&shard.Command{Kind: shard.KindComputeDigest})
		h.runFor(500 * time.Millisecond)
	}
	if n := len(h.checked) - 40; n < 7 || n > 9 {
		t.Errorf("%d checks as the leader of a quarter, want about 8", n)
	}
}

// The node never runs for an interval, nor for a round.
func TestChecksGoOnAfterRestarts(t *testing.T) {
	h := newCheckedStore(t, 1)
	for range 600 {
		h.crash()
		h.env.Advance(time.Second)
		h.SetCheckInterval(time.Minute)
		h.runFor(100 * time.Millisecond)
		h.SetCheckInterval(0)
		h.runFor(300 * time.Millisecond)
		if len(h.checked) == 8 {
			break
		}
	}
	if !slices.Equal(h.checked, []shard.ID{7, 8, 9, 10, 7, 8, 9, 10}) || h.env.Now() < 2*time.Minute {
		t.Errorf("checked %v in %v", h.checked, h.env.Now())
	}
}

func TestNewLeaderChecksTheOldestFirst(t *testing.T) {
	h := newCheckedStore(t, 1)
	for _, i := range []int{2, 0, 3, 1} {
		h.replicas[i].applyCheck(&shard.Command{Kind: shard.KindComputeDigest}) // of the old leader
		h.runFor(time.Minute)
	}
	h.SetCheckInterval(90 * time.Second)
	h.runFor(5 * time.Second)
	if got := h.checked[4:]; !slices.Equal(got, []shard.ID{9, 7, 10}) {
		t.Errorf("checked %v", got)
	}
}

func TestFailingCheckStarvesNoOtherShard(t *testing.T) {
	h := newCheckedStore(t, 1)
	h.replicas[0].busy = true
	h.SetCheckInterval(time.Millisecond)
	h.runFor(10 * time.Second)
	if len(h.checked) < 20 {
		t.Errorf("checked %v", h.checked)
	}
}

func TestOldestCheckAge(t *testing.T) {
	h := newCheckedStore(t, 2)
	expect := func(when string, want time.Duration) {
		t.Helper()
		h.crash()
		if got := h.OldestCheckAge(); (got - want).Abs() > 2*time.Second {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	h.runFor(time.Minute)
	expect("without a check", time.Minute)
	left := h.replicas[3]
	right := left.splitInHalves(7)
	for _, r := range h.replicas[:4] {
		r.applyCheck(&shard.Command{Kind: shard.KindComputeDigest})
	}
	h.runFor(10 * time.Second)
	expect("with an unchecked child", 70*time.Second)
	left.Absorb(right.Tracker)
	left.turn(func(a *ApplyBatch) { a.Merged = true })
	right.stop()
	expect("after its merge", 70*time.Second)
	for _, record := range [][]byte{{9}, encodeCheckRecord(1 << 60)} {
		left.turn(func(a *ApplyBatch) { a.Batch.PutCheckRecord(left.shardID, record) })
		expect("with an unusable record", 10*time.Second)
	}
}

func TestFormatOfCheckRecord(t *testing.T) {
	s := goldentest.NewSamples(t, "v10_check_record", *update)
	if got, err := decodeCheckRecord(s.Bytes("record", encodeCheckRecord(1.8e9))); err != nil || got != 1.8e9 {
		t.Errorf("decoded %d, %v", got, err)
	}
	s.Check()
}

func FuzzDecodeCheckRecord(f *testing.F) {
	f.Add(encodeCheckRecord(1.8e9))
	f.Fuzz(func(t *testing.T, b []byte) {
		if unix, err := decodeCheckRecord(b); err == nil {
			if again, err := decodeCheckRecord(encodeCheckRecord(unix)); err != nil || again != unix {
				t.Errorf("%d became %d, %v", unix, again, err)
			}
		}
	})
}
