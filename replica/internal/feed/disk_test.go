package feed

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// onSlowDisk returns a harness with some keys, and a live subscription that wants their previous values.
func onSlowDisk(t *testing.T, memoryBytes, padding int, keys []int) (*harness, *client) {
	h := newHarness(t, memoryBytes)
	h.hub.disk.mean, h.padding = time.Hour, padding
	h.put(keys...)
	c := h.subscribe(shard.UserSpan(), h.newest, shard.WatchPrevious, shard.WatchCreditMax)
	h.run()
	return h, c
}

// putWithoutPool is put, but runs only the hub's queue.
func (h *harness) putWithoutPool(keys ...int) {
	h.write(h.newest+1, keys...)
	h.close(h.newest)
	for h.queue.Step() {
	}
}

func TestPreviousValuesAreReadOnThePool(t *testing.T) {
	for _, n := range []int{1, 100} {
		keys := rand.Perm(n)
		h, c := onSlowDisk(t, 0, 0, keys)
		h.putWithoutPool(keys...)
		h.putWithoutPool(n) // needs no previous value, and must not overtake
		if h.reads != 0 || h.pool.Len() != min(n, readsMax) || c.events != 0 {
			t.Errorf("%d keys: %d reads on the queue, %d on the pool, %d events", n, h.reads, h.pool.Len(), c.events)
		}
		h.run()
		if s := h.hub.Stats(); c.events != n+1 || s.PreviousReads != uint64(n) || s.DiskReads != 0 {
			t.Errorf("%d keys: %d events, %+v", n, c.events, s)
		}
	}
}

func TestPreviousValuesBeyondTheMemoryAreReadAsHistory(t *testing.T) {
	const memory, valueBytes = 10_000, 3000
	keys := rand.Perm(20)
	h, c := onSlowDisk(t, memory, valueBytes, keys)
	h.padding = 0
	h.putWithoutPool(keys...)
	for h.pool.Step() {
	}
	if values := h.hub.prefetchedBytes.Load() / valueBytes; values != memory/valueBytes+1 {
		t.Errorf("%d values were read", values)
	}
	h.run()
	if c.events != len(keys) {
		t.Errorf("%+v", c)
	}
}

func TestFailedReadKeepsNoPreviousValue(t *testing.T) {
	h, c := onSlowDisk(t, 0, 0, []int{0})
	h.readErr = shard.ErrDropped
	h.put(0)
	if c.events != 0 || c.err != shard.ErrDropped {
		t.Errorf("%+v", c)
	}
}

func TestSlowDiskGetsManyReadsOfHistoryUnlessValuesAreLarge(t *testing.T) {
	for padding, want := range map[int]int{0: readsMax, smallValueBytesMax: largeReadsMax} {
		h := newHarness(t, 0)
		h.hub.disk.mean, h.padding = time.Hour, padding
		h.put(rand.Perm(40)...)
		c := h.subscribe(shard.UserSpan(), 0, 0, shard.WatchCreditMax)
		most := 0
		for h.queue.Step() || h.pool.Step() || h.leader.Step() {
			most = max(most, h.pool.Len())
			if c.credit <= 0 {
				c.control(shard.WatchCreditMax, 0)
			}
		}
		if most != want || c.events != 40 {
			t.Errorf("values of %d B: %d reads at once, want %d; %d events", padding, most, want, c.events)
		}
	}
}

func TestSmallReadsRefuseLargeValues(t *testing.T) {
	h := newHarness(t, 0)
	h.hub.disk.mean, h.padding = time.Hour, smallValueBytesMax
	h.put(0)
	for range readsMax {
		h.subscribe(shard.UserSpan(), 0, 0, shard.WatchCreditMax)
	}
	for _, want := range []uint64{0, 0, largeReadsMax} {
		for h.pool.Step() {
		}
		for h.queue.Step() || h.leader.Step() {
		}
		if sent := h.hub.Stats().Events; sent != want {
			t.Fatalf("%d large values were read at once, want %d", sent, want)
		}
	}
}
