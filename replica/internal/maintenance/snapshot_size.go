package maintenance

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/replica/splitkey"
)

// A snapshot has all versions of a shard, and is compressed on the receiver's disk. Two figures bound its size:
//
//   - The shard's part of the engine's tables, plus the memtables. That is cheap to get, but includes garbage that is
//     not compacted yet, and blocks that the shard shares with its neighbours.
//   - The sum of its versions before compression. That takes a walk over their keys, which also finds their middle.
//
// A leader walks only if the first figure exceeds the limit that placement has derived from its members' disks.

// SnapshotLimit says how exactly a snapshot's size is needed.
type SnapshotLimit struct {
	Bytes         uint64 // above which the shard may have to be split
	MemtableBytes uint64 // of the engine, now
}

// SnapshotSize is the disk space that a snapshot of a shard takes at its receiver.
type SnapshotSize struct {
	Bytes uint64
	// FlushedBytes leaves out what may be in memtables. It is 0 unless the versions were walked.
	FlushedBytes uint64
	// SplitKey divides the versions, if they were walked. Refusal says why there is none. Do not modify the key.
	SplitKey []byte
	Refusal  string
	// Measuring is set until the figures are of the current span, and have the walk that the limit calls for.
	Measuring bool
}

// snapshotSizing is a tracker's last result, and whether it waits for the next one.
type snapshotSizing struct {
	last   atomic.Pointer[sizedSnapshot] // nil until the first result
	queued atomic.Bool
}

// sizedSnapshot is a result with what it depends on. It is immutable.
type sizedSnapshot struct {
	SnapshotSize
	version    uint64 // of the epoch
	written    uint64 // the state's count of bytes at the beginning
	tableBytes uint64
	walked     bool
	at         time.Duration
}

const (
	// snapshotSizeAgeMax is the time after which the tables are asked again, because versions may have been collected.
	snapshotSizeAgeMax = 30 * time.Second
	// snapshotGrowthMin is the least change that renews a result.
	snapshotGrowthMin = 1 << 20
)

// SnapshotSize returns the leader's last result, and has it renewed if it is out of date. It does not block.
func (t *Tracker) SnapshotSize(limit SnapshotLimit) (size SnapshotSize) {
	status := t.replica.Status()
	if !status.canSuggestSplit() {
		return size
	}
	last, version := t.sizing.last.Load(), status.Descriptor.Epoch.Version
	if last != nil {
		size = last.SnapshotSize
	}
	if last == nil || last.version != version || (!last.walked && last.tableBytes+limit.MemtableBytes > limit.Bytes) {
		size.SplitKey, size.Refusal, size.Measuring = nil, "", true
	} else if !t.outdates(last, limit) {
		return size
	}
	if t.sizing.queued.CompareAndSwap(false, true) {
		t.m.cfg.Queue.Submit(func() { t.m.sizer.add(&snapshotWalk{t: t, limit: limit}) })
	}
	return size
}

// outdates reports whether a result of the current span is to be renewed.
func (t *Tracker) outdates(last *sizedSnapshot, limit SnapshotLimit) bool {
	state, _ := t.replica.State()
	hindersMerges := last.Bytes > limit.Bytes/4
	return last.isOutgrown(state.Bytes) || (hindersMerges && t.m.cfg.Env.Now() > last.at+snapshotSizeAgeMax)
}

// isOutgrown reports whether much was written since the result. written is the state's count of bytes.
func (s *sizedSnapshot) isOutgrown(written uint64) bool {
	return differsMuch(s.Bytes, s.Bytes+written-min(written, s.written))
}

func differsMuch(before, now uint64) bool {
	return max(before, now)-min(before, now) > max(before/8, snapshotGrowthMin)
}

// snapshotSizer renews results one at a time. The maintenance queue owns the fields.
type snapshotSizer struct {
	m     *Manager
	walks []*snapshotWalk // the first one is under way
	walk  pacedWalk
}

// snapshotWalk is the renewal of one result. While a step runs on the pool, that step owns it.
type snapshotWalk struct {
	t     *Tracker
	limit SnapshotLimit

	result   sizedSnapshot
	cursor   []byte // nil before the first step
	sketch   splitkey.BySize
	key      []byte // whose versions are being added up
	keyBytes int
}

func (z *snapshotSizer) add(w *snapshotWalk) {
	if z.walks = append(z.walks, w); len(z.walks) == 1 {
		z.startFirst()
	}
}

func (z *snapshotSizer) startFirst() {
	w := z.walks[0]
	z.walk.run(&z.m.cfg, func() (cost time.Duration, more bool) {
		more, err := w.step()
		if err != nil {
			z.m.cfg.Logger.Error("failed to measure the versions of a shard", "shard", uint64(w.t.shardID), "error", err)
		}
		return measureTime(measurePartKeys, 0), more
	}, z.ended)
}

func (z *snapshotSizer) ended() {
	z.walks[0].t.sizing.queued.Store(false)
	z.walks[0] = nil
	if z.walks = z.walks[1:]; len(z.walks) > 0 {
		z.startFirst()
	}
}

// step reads the next versions, and reports whether more follow. The last step stores the result.
func (w *snapshotWalk) step() (more bool, err error) {
	t := w.t
	status := t.replica.Status()
	if t.m.closed.Load() || status.Stopped || !status.canSuggestSplit() {
		return false, nil
	}
	if w.cursor == nil {
		if needed, err := w.begin(status); !needed {
			return false, err
		}
	}
	if status.Descriptor.Epoch.Version != w.result.version {
		return false, nil
	}
	v := t.m.cfg.Engine.NewView()
	w.cursor, err = v.VersionSizes(status.Descriptor.Span, w.cursor, measurePartKeys, w.addVersion)
	if err = errors.Join(err, v.Close()); err != nil {
		return false, err
	}
	if w.cursor == nil {
		w.finish()
	}
	return w.cursor != nil, nil
}

// begin asks the tables, and reports whether a walk is needed. If not, it stores the result.
func (w *snapshotWalk) begin(status Status) (needed bool, err error) {
	t := w.t
	state, _ := t.replica.State()
	tables, err := t.m.cfg.Engine.SpanBytes(status.Descriptor.Span)
	if err != nil {
		return false, err
	}
	w.result = sizedSnapshot{Bytes: tables, version: status.Descriptor.Epoch.Version, written: state.Bytes,
		tableBytes: tables, at: t.m.cfg.Env.Now()}
	last := t.sizing.last.Load()
	current := last != nil && last.version == w.result.version && last.walked
	switch {
	case tables+w.limit.MemtableBytes <= w.limit.Bytes:
		t.sizing.last.Store(new(w.result))
		return false, nil
	case current && !differsMuch(last.tableBytes, tables) && !last.isOutgrown(state.Bytes):
		confirmed := *last
		confirmed.at = w.result.at
		t.sizing.last.Store(&confirmed)
		return false, nil
	case !current: // a large shard has a key of a split by size, and need not wait for the walk
		t.sizing.last.Store(new(w.result))
	}
	return true, nil
}

func (w *snapshotWalk) addVersion(key []byte, size int) {
	if !bytes.Equal(key, w.key) {
		w.endKey()
		w.key = append(w.key[:0], key...)
	}
	w.keyBytes += size
}

func (w *snapshotWalk) endKey() {
	if w.keyBytes > 0 {
		w.sketch.Add(w.key, w.keyBytes)
	}
	w.keyBytes = 0
}

func (w *snapshotWalk) finish() {
	w.endKey()
	r, all := w.result, w.sketch.Bytes
	r.Bytes, r.FlushedBytes = min(all, r.tableBytes+w.limit.MemtableBytes), min(all, r.tableBytes)
	r.SplitKey, r.Refusal = w.sketch.UnevenKey()
	r.walked, r.at = true, w.t.m.cfg.Env.Now()
	w.t.sizing.last.Store(&r)
}
