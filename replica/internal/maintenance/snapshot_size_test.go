package maintenance

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// rewrite writes incompressible values of 4 KiB to some keys, so many times each.
func (r *fakeReplica) rewrite(prefix string, keys, times int) {
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 4<<10)
	for i := range keys * times {
		_, _ = random.Read(value)
		r.put(fmt.Sprintf("\x02%s%05d", prefix, i%keys), string(value))
	}
}

func (r *fakeReplica) settledSize(limit uint64) SnapshotSize {
	r.store.t.Helper()
	l := SnapshotLimit{Bytes: limit, MemtableBytes: 256 << 10}
	r.SnapshotSize(l)
	r.store.env.Advance(time.Second)
	size := r.SnapshotSize(l)
	if size.Measuring {
		r.store.t.Fatalf("it is still measuring: %+v", size)
	}
	return size
}

func TestSnapshotSizeCountsOldVersions(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	r.rewrite("c", 10, 50)
	r.fill(2*measurePartKeys, 1, "d") // nearly all keys, and hardly any bytes
	if size := r.settledSize(4 << 20); size.Bytes < 1<<20 || size.SplitKey != nil || size.FlushedBytes != 0 {
		t.Errorf("below the limit: %+v", size)
	}
	size := r.settledSize(1 << 20)
	if size.Bytes < 2000<<10 || size.Bytes > 2200<<10 || size.FlushedBytes == 0 || string(size.SplitKey) != "\x02c00005" {
		t.Errorf("above the limit: %+v", size)
	}
	r.rewrite("e", 10, 50)
	if size := r.SnapshotSize(SnapshotLimit{Bytes: 1 << 20, MemtableBytes: 256 << 10}); size.Measuring {
		t.Error("writes alone make the figures provisional, so a busy shard would never be merged")
	}
	if size := r.settledSize(1 << 20); size.Bytes < 4000<<10 || string(size.SplitKey) < "\x02d" {
		t.Errorf("after more writes: %+v", size)
	}
	r.state.Descriptor.Span.End = []byte("\x02c00005")
	r.state.Descriptor.Epoch.Version++
	if size := r.SnapshotSize(SnapshotLimit{Bytes: 512 << 10}); size.SplitKey != nil || !size.Measuring {
		t.Errorf("right after a split: %+v", size)
	}
	if size := r.settledSize(512 << 10); size.Bytes > 1100<<10 || size.SplitKey == nil {
		t.Errorf("after a split: %+v", size)
	}
}

func TestSnapshotSizeCountsCompressedBytes(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	r.fill(500, 4<<10, "c")
	if size := r.settledSize(100 << 10); size.Bytes > 1<<20 {
		t.Errorf("%+v", size)
	}
}

func TestSnapshotIsSplitBesideALargeKey(t *testing.T) {
	h := newTestStore(t, longRetention)
	r := h.addShard(7, "\x02b", "\x02m")
	r.rewrite("d", 1, 300)
	if size := r.settledSize(512 << 10); size.SplitKey != nil || !strings.Contains(size.Refusal, "d00000") {
		t.Errorf("one key: %+v", size)
	}
	r.rewrite("c", 140, 1)
	r.rewrite("e", 160, 1)
	if size := r.settledSize(512 << 10); size.SplitKey == nil {
		t.Errorf("half of the bytes in the middle: %+v", size)
	}
}
