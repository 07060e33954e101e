package raftgroup

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// reserve takes one of the host's places for snapshots, and the group's. It fails with shard.ErrBusy if there is none.
// It is the first of three limits on what snapshots may cost.
//
// When a node returns, all others send snapshots to it at once. So a group receives one at a time, and a host 32, of
// which two may be large. The header of a further large one is refused, and the transport offers it again later.
//
// A large snapshot is written beside the replica that it replaces. One of 10 GiB, on a disk with 6 GiB of room, would
// fill the disk, be discarded, and be sent again. So its header is refused too (snapshotSpace):
//
//   - while the size that the sender announces exceeds the disk's room. Placement splits the shard meanwhile.
//   - for a pause that doubles from 10 s to 10 minutes, after the disk has failed to store one. The sender may not know
//     the size, or underestimate it. The pause ends early if the disk gets clearly more room, or the shard clearly
//     smaller.
//
// On the sender, a large snapshot to a learner may rest between its chunks, to yield to clients (yieldingChunks).
func (s *incomingSnapshot) reserve(large bool) error {
	h := s.g.host
	if large && int64(h.env.Now()) < h.diskFullUntil.Load() {
		return fmt.Errorf("the disk of node %d was full a moment ago: %w", h.cfg.Node, shard.ErrBusy)
	}
	if h.snapshotsIn.Add(1) > snapshotsInMax {
		h.snapshotsIn.Add(-1)
		return fmt.Errorf("%d snapshots are being received: %w", snapshotsInMax, shard.ErrBusy)
	}
	if large && h.largeSnapshotsIn.Add(1) > largeSnapshotsInMax {
		h.snapshotsIn.Add(-1)
		h.largeSnapshotsIn.Add(-1)
		return fmt.Errorf("%d large snapshots are being received: %w", largeSnapshotsInMax, shard.ErrBusy)
	}
	if !s.receiving.CompareAndSwap(false, true) {
		h.snapshotsIn.Add(-1)
		if large {
			h.largeSnapshotsIn.Add(-1)
		}
		return fmt.Errorf("another snapshot for shard %d is under way: %w", s.g.shard, shard.ErrBusy)
	}
	return nil
}

// release gives back what reserve has taken.
func (s *incomingSnapshot) release(large bool) {
	s.receiving.Store(false)
	s.g.host.snapshotsIn.Add(-1)
	if large {
		s.g.host.largeSnapshotsIn.Add(-1)
	}
}

// snapshotSpace decides whether a group's large snapshots may fit. It is safe for concurrent use.
type snapshotSpace struct {
	failure atomic.Pointer[spaceFailure] // nil: the last snapshot was stored
}

// check returns an error that wraps shard.ErrBusy unless a snapshot is worth a try. announced is 0 if it is unknown.
func (s *snapshotSpace) check(announced, room uint64, now time.Duration) error {
	if announced > room {
		return fmt.Errorf("a snapshot of %s does not fit into %s of disk space: %w", words.Size(announced),
			words.Size(room), shard.ErrBusy)
	}
	if f := s.failure.Load(); f != nil && now < f.retryAt && f.mayRecur(announced, room) {
		return fmt.Errorf("the last snapshot did not fit into %s of disk space: %w", words.Size(f.room), shard.ErrBusy)
	}
	return nil
}

func (s *snapshotSpace) failed(announced, room uint64, now time.Duration) {
	count := 0
	if last := s.failure.Load(); last != nil {
		count = last.count
	}
	pause := retry.Backoff{Min: diskFullPause, Max: diskFullPauseMax}.Pause(count)
	s.failure.Store(&spaceFailure{count: count + 1, room: room, announced: announced, retryAt: now + pause})
}

func (s *snapshotSpace) stored() { s.failure.Store(nil) }

// spaceFailure is the last snapshot of a group that the disk has failed to store. It is immutable.
type spaceFailure struct {
	count     int    // in a row
	room      uint64 // of the disk when that snapshot began
	announced uint64 // its size; 0: unknown
	retryAt   time.Duration
}

// mayRecur reports whether another snapshot has no better chance than the one that has failed.
func (f *spaceFailure) mayRecur(announced, room uint64) bool {
	moreRoom := room == math.MaxUint64 || room-room/8 > f.room
	smaller := announced != 0 && (f.announced == 0 || announced < f.announced-f.announced/8)
	return !moreRoom && !smaller
}

// yieldingChunks are the chunks of a large snapshot to a learner, which may yield to clients (Config.SnapshotRest).
type yieldingChunks struct {
	ChunkSource
	g        *Group
	term     uint64
	openedAt time.Duration

	// Of the last chunk:
	bytes int
	took  time.Duration
}

// yieldingHoldDivisor ends the rests of a snapshot when it has used a third of the time or of the bytes for which the log
// is kept for its receiver. Otherwise a large or busy shard could need one snapshot after the other.
const yieldingHoldDivisor = 3

// Next fails once the leader has changed. The receiver would discard the snapshot, and takes no other one until then.
func (c *yieldingChunks) Next() ([]byte, error) {
	if c.g.Term() != c.term {
		return nil, fmt.Errorf("term %d, in which the snapshot began, has ended: %w", c.term, shard.ErrDropped)
	}
	began := c.g.host.env.Now()
	chunk, err := c.ChunkSource.Next()
	c.bytes, c.took = len(chunk), c.g.host.env.Now()-began
	return chunk, err
}

func (c *yieldingChunks) Rest() time.Duration {
	cfg := &c.g.host.cfg
	if cfg.Env.Now()-c.openedAt > snapshotHoldsTicks*cfg.Tick/yieldingHoldDivisor ||
		c.g.Status().LogBytes > snapshotHoldsTimes*cfg.LogBytesMax/yieldingHoldDivisor {
		return 0
	}
	return cfg.SnapshotRest(c.bytes, c.took)
}
