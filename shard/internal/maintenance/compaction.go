package maintenance

import (
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// compaction ties the GC thresholds of a node's leaders to the cluster's compacted revision, C.
//
// Invariant: a proposed threshold is below a C that this node learned at least half a maintenance interval ago.
// So a watch from C finds the values that C's events replace. And a read that began just before C rose has time
// to finish.
//
// A revision is due when a replica's sample of it is older than the retention (gc_threshold.go). If C holds
// a leader's due revision back, the node advances C to its newest due one. The thresholds follow at the next
// tick. A client's compaction makes nothing due: retried writes need the versions of the whole retention.
//
// C is never above the newest revision, so the cluster's last write is held back until there is another. The
// node with its leader reads C again once per retention. No other node of an idle cluster sends anything.
// But if that write was a large delete, or a disk is low on space, the node spends a revision to free the space.
//
// The maintenance queue owns the fields.
type compaction struct {
	m         *Manager
	asking    bool
	learned   shard.Revision // C in the last answer
	learnedAt time.Duration
	aged      shard.Revision // the newest C that thresholds may follow
}

// heldBackKeysMax is the number of deleted keys of a node whose versions may stay for as long as the cluster is idle.
const heldBackKeysMax = 1000

// advanceThresholds samples all replicas, proposes the thresholds that C allows, and advances C for the others.
func (c *compaction) advanceThresholds(now, retention time.Duration) {
	if now-c.learnedAt >= c.m.interval()/2 {
		c.aged = c.learned
	}
	var due, dueOfLeaders shard.Revision
	var heldBack uint64 // deleted keys that wait for C
	for _, t := range c.m.cfg.Store.Trackers() {
		t.history.record(t.replica, now, retention)
		t.proposeThreshold(now-retention, c.aged)
		if deleted := t.gc.deleted; deleted.UpTo == c.learned {
			heldBack += deleted.Keys
		}
		own := t.history.revisionAt(now-retention, shard.MaxRevision)
		if due = max(due, own); t.replica.Status().Leading {
			dueOfLeaders = max(dueOfLeaders, own)
		}
	}
	switch {
	case c.asking || c.aged != c.learned || due == 0:
	case due == c.learned && (heldBack > heldBackKeysMax || c.m.diskPressure.Load() > 0 || c.m.cfg.Store.AnyDiskFull()):
		c.advancePast(due)
	case dueOfLeaders == 0 || dueOfLeaders < c.learned:
	case due > c.learned || now-c.learnedAt >= retention:
		c.asking = true
		c.m.cfg.Revisions.Compact(due, c.answered)
	}
}

// advancePast spends a revision to advance C above the last write. That may be a large delete, or one which is to free
// a full disk, so that no put can follow it. The disk may be that of another node, which leads nothing.
func (c *compaction) advancePast(due shard.Revision) {
	revisions := c.m.cfg.Revisions
	c.asking = true
	revisions.Allocate(1, func(_ shard.Revision, err error) {
		if err != nil {
			c.answered(0, err)
			return
		}
		revisions.Compact(due+1, c.answered)
	})
}

// answered may be called from any step. After an error the next tick asks again.
func (c *compaction) answered(compacted shard.Revision, err error) {
	c.m.cfg.Queue.Submit(func() {
		if c.asking = false; err == nil {
			c.learned, c.learnedAt = compacted, c.m.cfg.Env.Now()
		}
	})
}
