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

// A large snapshot is written beside the replica that it replaces. One that does not fit would fill the disk, be
// discarded, and be sent again. So its header is refused, and the transport offers it again later:
//
//   - while the size that the sender announces exceeds the disk's room. Placement splits the shard meanwhile.
//   - for a pause that doubles, after the disk has failed to store one. The sender may not know the size, or
//     underestimate it. The pause ends early if the disk gets clearly more room, or the shard clearly smaller.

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
