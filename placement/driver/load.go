package driver

import (
	"math"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// loadTimeConstant is that of the moving average of a shard's load. Leaders do not move
	// after every gust.
	loadTimeConstant = 20 * time.Second
	// newLeaderGrace is how long the load that a new leader reports is ignored. Its rates are
	// averages over a time in which it did not lead yet.
	newLeaderGrace = 10 * time.Second
)

// loadHistory is what placement.Shard.Load was computed from.
type loadHistory struct {
	updatedAt time.Duration // 0: never
	reporter  shard.NodeID  // the leader that reported last
	leaderAt  time.Duration // since when reporter leads; 0: since before this driver
}

// updateLoad takes the shard's size, load and suggested split from its leader's report.
func (s *shardState) updateLoad(node shard.NodeID, r *ReplicaReport, now time.Duration) {
	s.Bytes, s.SplitKey, s.SplitReason, s.WorkerBusy = r.Bytes, r.SplitKey, r.SplitReason, r.WorkerBusy
	s.Restoring, s.Crossings, s.Snapshot = r.Restoring, r.Crossings, r.Snapshot
	h := &s.loads
	if node != h.reporter && h.updatedAt != 0 {
		h.leaderAt = max(now, 1)
	}
	h.reporter = node
	switch {
	case h.updatedAt == 0:
		s.Load = r.Load
	case h.leaderAt != 0 && now < h.leaderAt+newLeaderGrace:
		s.RecentWrites, s.RecentBytes = max(s.RecentWrites, r.Load.Writes), max(s.RecentBytes, r.BytesWritten)
		return
	default:
		weight := 1 - math.Exp(-float64(now-h.updatedAt)/float64(loadTimeConstant))
		s.Load.Reads += weight * (r.Load.Reads - s.Load.Reads)
		s.Load.Writes += weight * (r.Load.Writes - s.Load.Writes)
		s.Load.ExtraReads += weight * (r.Load.ExtraReads - s.Load.ExtraReads)
	}
	s.RecentWrites, s.RecentBytes = r.Load.Writes, r.BytesWritten
	h.updatedAt = max(now, 1)
}
