package maintenance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A replica whose tables cannot be compacted, because that needs more space than there is, is tried
// again and again. The others get their turns in between.
func TestReplicasAreCompactedInTurn(t *testing.T) {
	h := newTestStore(t, time.Second)
	c := &h.reclaimer
	var compacted []shard.ID
	c.spanBytes = func(shard.Span) (uint64, error) { return 1 << 30, nil }
	c.compactReplica = func(_ context.Context, id shard.ID, _ shard.Span) error {
		compacted = append(compacted, id)
		if id == 7 {
			return errors.New("the disk is nearly full")
		}
		return nil
	}
	for i := range 3 {
		r := h.addShard(shard.ID(7+i), fmt.Sprintf("\x02%d", i), fmt.Sprintf("\x02%d", i+1))
		r.gc.reclaim = true
	}
	h.env.Advance(300 * time.Millisecond)
	if want := []shard.ID{7, 8, 9, 7}; !slices.Equal(compacted[:min(4, len(compacted))], want) {
		t.Errorf("compacted were %v, want %v", compacted, want)
	}
}

// Two fifths of the values are deleted, which are less than half. On a disk with free space the
// tables stay as they are. On a full one they are compacted, because values are refused until there
// is space. They are compacted once, and not for a single key.
func TestFullDiskLeavesLittleGarbage(t *testing.T) {
	h := newTestStore(t, time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	c, compactions := &h.reclaimer, 0
	c.spanBytes = func(shard.Span) (uint64, error) { return 1 << 20, nil } // compressed
	c.compactReplica = func(context.Context, shard.ID, shard.Span) error { compactions++; return nil }
	remove := func(from, to int) {
		for i := from; i < to; i++ {
			r.delete(fmt.Sprintf("\x02c%03d", i))
		}
		h.runFor(5 * time.Second)
	}
	for i := range 500 {
		r.put(fmt.Sprintf("\x02c%03d", i), "value")
	}
	remove(0, 200)
	if collected := h.Stats().VersionsCollected; collected != 400 || compactions != 0 {
		t.Fatalf("with free space: %d versions removed, %d compactions", collected, compactions)
	}
	h.SetDiskPressure(100)
	h.runFor(5 * time.Second)
	remove(200, 201)
	if compactions != 1 {
		t.Errorf("%d compactions on the full disk", compactions)
	}
	remove(201, 230)
	if compactions != 2 {
		t.Errorf("%d compactions after a tenth was deleted", compactions)
	}
}

// Each replica has too little garbage for a compaction of its own. One that has kept its keys separates the others.
func TestEmptiedNeighboursAreCompactedTogether(t *testing.T) {
	h := newTestStore(t, time.Second)
	c := &h.reclaimer
	var compacted []string
	c.spanBytes = func(s shard.Span) (uint64, error) { return uint64(s.End[1]-s.Start[1]) * tableBytesMin / 2, nil }
	c.compactReplica = func(_ context.Context, _ shard.ID, s shard.Span) error {
		compacted = append(compacted, string(s.Start[1:])+string(s.End[1:]))
		return nil
	}
	for i, start := range "hgfedcba" {
		r := h.addShard(shard.ID(7+i), "\x02"+string(start), "\x02"+string(start+1))
		if r.put("\x02"+string(start), "value"); start != 'f' {
			r.delete("\x02" + string(start))
		}
	}
	if h.runFor(time.Minute); !slices.Equal(compacted, []string{"af"}) {
		t.Errorf("compacted were %q", compacted)
	}
}

// A run skips most versions above the threshold. The tables hold them all the same, and are not worth a compaction.
func TestVersionsWithinTheRetentionAreNoGarbage(t *testing.T) {
	h := newTestStore(t, 10*time.Second)
	r := h.addShard(7, "\x02b", "\x02m")
	c, compactions := &h.reclaimer, 0
	const valueBytes = tableBytesMin / 8
	c.spanBytes = func(shard.Span) (uint64, error) { return uint64(h.versions("\x02k") * valueBytes), nil }
	c.compactReplica = func(context.Context, shard.ID, shard.Span) error { compactions++; return nil }
	for range 200 {
		r.put("\x02k", "")
		r.state.Bytes += valueBytes
		h.runFor(100 * time.Millisecond)
	}
	if runs := h.Stats().GCRuns; runs < 2 || compactions > 0 {
		t.Errorf("%d runs, %d compactions", runs, compactions)
	}
}

// After the start no sample says how much was written below the threshold, and creates cause no further run.
func TestSpaceComesBackAfterARestartDuringTheCollection(t *testing.T) {
	h, compactions := newTestStore(t, 10*time.Second), 0
	h.SetGCRate(0)
	r := h.addShard(7, "\x02", "\x03")
	r.writeKeys(0, 5000, 1)
	r.writeKeys(0, 5000, 0)
	h.runFor(15 * time.Second)
	h.revisions.next += 3
	r.writeKeys(5000, 1, 1)
	h.crash()
	h.reclaimer.spanBytes = func(shard.Span) (uint64, error) { return r.state.Bytes, nil }
	h.reclaimer.compactReplica = func(context.Context, shard.ID, shard.Span) error { compactions++; return nil }
	h.runFor(time.Minute)
	if collected := h.Stats().VersionsCollected; collected != 10_000 || compactions != 1 {
		t.Errorf("%d versions are collected, with %d compactions", collected, compactions)
	}
}
