package successor

import "time"

// A transfer of leadership needs several syncs in a row: the target syncs the last entries, and then its vote. Writes wait
// meanwhile. If the target has not taken over within an election timeout, the leader steps down and the shard holds an
// election. A saturated disk makes that likely, so transfers that are only an optimization wait while syncs are slow.
//
// Unlike Rank.Slow, this does not compare a node with others: it also applies when all disks are saturated.
const (
	// slowSync is the mean time of a sync above which a node's syncs count as slow.
	slowSync = 100 * time.Millisecond
	// slowSyncMemory is how long they still count as slow afterwards. A saturated disk is fast between its bursts.
	slowSyncMemory = 10 * time.Second
	// PostponeMax is the value of SyncHistory.SlowFor from which on a disk is taken to be always slow.
	PostponeMax = 2 * time.Minute
)

// SyncHistory tracks for how long one node's syncs have been slow. The zero value has seen no slow sync.
type SyncHistory struct {
	left time.Duration // of slowSyncMemory
	// total grows while the syncs count as slow, and shrinks otherwise. It is not reset, because on a disk that is always
	// slow the transfers themselves cause slow syncs, and every batch of them would postpone the next one.
	total time.Duration
}

// Observe notes the mean time of some syncs that have just ended.
func (h *SyncHistory) Observe(sync time.Duration) {
	if sync > slowSync {
		h.left = slowSyncMemory
	}
}

// Advance lets time pass.
func (h *SyncHistory) Advance(elapsed time.Duration) {
	slow := min(h.left, elapsed)
	h.left -= slow
	h.total = max(min(h.total+slow, PostponeMax)-(elapsed-slow), 0)
}

// SlowFor returns how long the syncs have been slow, less the time for which they were fast in between, up to
// PostponeMax. It returns 0 if they are not slow now.
func (h *SyncHistory) SlowFor() time.Duration {
	if h.left == 0 {
		return 0
	}
	return max(h.total, 1)
}
