package replica

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// fillLarge writes keys that take so many bytes with their values. From 2 KiB on the index knows each size.
func (h *countTest) fillLarge(start, end, bytes int) {
	for i := start; i < end; i++ {
		h.do(put(countedKey(i), strings.Repeat("v", bytes-len(countedKey(i)))))
	}
	h.settle()
}

func (h *countTest) expectEstimate(when string, wantKeys, wantBytes uint64) {
	h.t.Helper()
	if keys, bytes := h.r.Estimate(); keys != wantKeys || bytes != wantBytes {
		h.t.Errorf("%s: %d keys with %d bytes, want %d and %d", when, keys, bytes, wantKeys, wantBytes)
	}
}

// expectEstimateOfBlobs is for an index that was built from blob files. A build does not fetch these values, and takes
// their headers for the shortest ones. Here that adds a byte to a key.
func (h *countTest) expectEstimateOfBlobs(when string, wantKeys, wantBytes uint64) {
	h.t.Helper()
	if keys, bytes := h.r.Estimate(); keys != wantKeys || bytes < wantBytes || bytes > wantBytes+keys {
		h.t.Errorf("%s: %d keys with %d bytes, want %d and %d", when, keys, bytes, wantKeys, wantBytes)
	}
}

func TestEstimateFollowsEveryWrite(t *testing.T) {
	h := newCountTest(t)
	for range 3 {
		h.fillLarge(0, 40, 3000)
	}
	h.expectEstimate("overwritten", 40, 40*3000)
	h.fillLarge(0, 40, 5000)
	h.expectEstimate("with larger values", 40, 40*5000)
	h.fillLarge(40, 200, 5000)
	h.expectEstimateOfBlobs("with more keys", 200, 200*5000)
	h.do(shard.Command{Kind: shard.KindDeleteRange, Op: shard.OpID{Session: 1, Sequence: 3},
		Start: []byte(countedKey(100)), End: []byte(countedKey(200)), Limit: 1000})
	h.expectEstimateOfBlobs("after a delete", 100, 100*5000)

	if _, err := h.splitAt(h.r, h.g, -1, countedKey(21), countedKey(41), countedKey(61)); err != nil {
		t.Fatal(err)
	}
	if keys, _ := h.r.Estimate(); keys > 25 {
		t.Errorf("%d keys just after the split, want at most a quarter of 100", keys)
	}
	h.settle()
	h.expectEstimate("after the split", 21, 21*5000)
}

// A replica's state has only the total of its writes.
func TestEstimateBeforeTheIndexIsBuilt(t *testing.T) {
	for name, replace := range map[string]func(*countTest){ //order-free: each is checked on its own
		"restart": func(h *countTest) {
			h.restart()
			h.g.lead(term)
		},
		"snapshot": func(h *countTest) {
			state, _ := h.r.State()
			h.g.machine.InstallBegin()
			h.g.machine.InstallEnd(&state)
		},
	} {
		h := newCountTest(t)
		h.fillLarge(0, 10, 3000)
		h.r.Count()
		h.r.machine.State().Versions += 1 << 20 // were written and collected long ago
		h.r.machine.State().Bytes += 3000 << 20
		h.fillLarge(10, 20, 3000)
		replace(h)
		if keys, bytes := h.r.Estimate(); keys > 20 || bytes > 20*3000 {
			t.Errorf("%s: %d keys with %d bytes, want at most 20", name, keys, bytes)
		}
		h.settle()
		h.expectEstimate(name, 20, 20*3000)
	}
}

func TestFewLargeValuesAreIndexed(t *testing.T) {
	h := &countTest{testStore: newTestStore(t)}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
	for range 3 {
		h.fillLarge(0, 4, 100_000)
	}
	h.expectEstimate("overwritten", 4, 4*100_000)
}

func TestChildOfAnIndexedShardIsIndexed(t *testing.T) {
	h := &countTest{testStore: newTestStore(t)}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
	h.fill(0, 300)
	h.settle()
	h.r.Split(shard.SplitRequest{Shard: countedShard, Epoch: h.r.descriptor.Load().Epoch, Child: 100,
		Keys: [][]byte{[]byte(countedKey(1))}}, func([]shard.Descriptor, error) {})
	var c shard.Command
	if err := shard.DecodeCommand(h.g.proposals[0].Body, &c); err != nil {
		t.Fatal(err)
	}
	if c.ChildKeys < h.store.cfg.Counts.IndexedKeysMin() {
		t.Errorf("the child begins with %d keys", c.ChildKeys)
	}
}
