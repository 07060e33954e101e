package raftgroup

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// raft reads up to inflightBytesMax for a follower in one step. When a node returns, all leaders with long logs would do
// that at once: they would hold gigabytes, stall their workers, and overflow the queues to that node. So followers
// that are far behind share a quarter of a queue's size. Each may have one message in flight in any case.
//
// Learners keep raft's own window. They are few, and the logs that are kept for a dead node must not slow its successor.
const (
	catchUpQueueDivisor = 4
	catchUpBytesMin     = 64 << 10
)

// Entries returns no entries if they are for a follower whose window is full. raft then sends an empty append or none,
// and asks again after the follower's next answer. It reads applied entries for followers only.
func (s raftStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	g, h := s.g, s.g.host
	first, _ := s.FirstIndex() // it never fails
	if g.longLog.limit == 0 || lo < first || lo > g.applied.Index || s.BytesAfter(lo-1) <= h.cfg.LogBytesMax {
		return s.Log.Entries(lo, hi, maxSize)
	}
	window := max(h.cfg.IncomingBytesMax/catchUpQueueDivisor/max(h.longLogs.count.Load(), 1), catchUpBytesMin)
	inFlight, learner := g.bytesInFlight(lo)
	if learner {
		return s.Log.Entries(lo, hi, maxSize)
	}
	if inFlight >= window {
		return nil, nil
	}
	return s.Log.Entries(lo, hi, min(maxSize, uint64(window)))
}

// bytesInFlight returns the unacknowledged bytes of the follower whose next entry is at an index. If there are several
// it returns the least, so that none waits for another.
func (g *Group) bytesInFlight(next uint64) (bytes int64, learner bool) {
	acknowledged, found := uint64(0), false
	g.raft.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) {
		if pr.Next != next {
			return
		}
		acknowledged, found = max(acknowledged, pr.Match), true
		learner = learner || pr.IsLearner
		if pr.State != tracker.StateReplicate { // raft sends one probe at a time
			acknowledged = next - 1
		}
	})
	if !found {
		return 0, false
	}
	return g.log.BytesAfter(acknowledged) - g.log.BytesAfter(next-1), learner
}
