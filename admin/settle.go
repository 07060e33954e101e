package admin

// A view shows one moment, and leaders move all the time while nodes join or drain. During a transfer a shard has no leader. Then the
// new leader has not heard all its followers yet. Neither is a fault, so an answer that would call it one looks again.

import (
	"context"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

const (
	settleInterval = 50 * time.Millisecond
	// leaderlessWait is how long the status or a list waits for a shard's leader while all nodes answer.
	leaderlessWait = time.Second
	// unheardWait is how long a drain waits for leaders to hear nodes that answer. It is above the election timeout.
	unheardWait = 3 * time.Second
)

// settledView returns the first view that is not in transit, or the last one after wait, or after half of the caller's time.
func settledView(ctx context.Context, wait time.Duration, look func() (*clusterView, error), inTransit func(*clusterView) bool) (*clusterView, error) {
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	for end := time.Now().Add(wait); ; {
		began := time.Now()
		v, err := look()
		if err != nil || !inTransit(v) || time.Until(end) < settleInterval+time.Since(began) {
			return v, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(settleInterval):
		}
	}
}

// lacksOnlyLeaders reports whether a shard has no leader although all nodes answer.
func (v *clusterView) lacksOnlyLeaders() bool {
	for id := range v.nodes {
		if v.reports[id] == nil {
			return false
		}
	}
	return slices.ContainsFunc(v.shards(), func(sh *pb.ShardInfo) bool { return sh.LeaderNode == 0 })
}

// dependsOnUnheard reports whether a node cannot be stopped only because leaders do not hear other nodes that answer.
func (v *clusterView) dependsOnUnheard(stopped uint64) bool {
	_, silent := v.lostByStop(stopped)
	isAbsent := func(id uint64) bool { return v.reports[id] == nil || v.isDrained(id) }
	return len(silent) > 0 && !slices.ContainsFunc(silent, isAbsent)
}
