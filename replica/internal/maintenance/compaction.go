package maintenance

import (
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// compaction ties the GC thresholds of a node's leaders to the cluster's compacted revision, C.
//
// Invariant: a proposed threshold is below a C that this node learned at least half a maintenance interval ago.
// So a watch from C finds the values that C's events replace. And a read that began just before C rose has time
// to finish.
//
// A revision is due when a replica's sample of it is older than the retention (gc_threshold.go). If C holds
// a leader's due revision back, the node advances C to its newest due one. The thresholds follow at the next
// tick.
//
// With another policy in etcd.compaction, the retention does not advance C. Clients do, or the policy's schedule, or
// the bound on the history (auto_compaction.go). A threshold still waits for both the retention and C.
//
// So a client's compaction frees nothing within the retention, but for Rules.CompactEndsRetention. Then it is released
// when this node has known of it for CompactionGrace, in which scans, transactions and retries can end.
// Watches that are behind and the backup hold a released revision like any other.
//
// C is never above the newest revision, so the cluster's last write is held back until there is another. By default
// the node with its leader reads C again once per retention. No other node of an idle cluster sends anything.
// But if that write was a large delete, or a disk is low on space, the node spends a revision to free the space.
//
// The maintenance queue owns the fields.
type compaction struct {
	m         *Manager
	asking    bool
	learned   shard.Revision // C in the last answer
	learnedAt time.Duration
	aged      shard.Revision // the newest C that thresholds may follow

	requested   shard.Revision // by a client
	requestedAt time.Duration  // when this node learned that
	released    shard.Revision // the last requested one whose grace has passed

	schedule compactionSchedule
	bound    historyBound
}

// CompactionGrace is how long a revision stays readable after a compaction that ends the retention early.
// Idle sessions learn a new start revision with each tick, so it is at least twice tickIntervalMax.
const CompactionGrace = time.Minute

// A node keeps at most this many deleted keys, and bytes of them, for as long as the cluster is idle. Less is not worth
// a revision that no client has written, after which reads at the last write are refused.
const (
	heldBackKeysMax  = 1000
	heldBackBytesMax = 1 << 20
)

// advanceThresholds samples all replicas, proposes the thresholds that C allows, and advances C for the others.
func (c *compaction) advanceThresholds(now, retention time.Duration) {
	if now-c.learnedAt >= c.m.interval()/2 {
		c.aged = c.learned
	}
	c.followRequests(now, min(retention, CompactionGrace))
	rules, released := c.m.rules.Load(), shard.Revision(0)
	if rules.CompactEndsRetention {
		released = c.released
	}
	var written uint64
	var due, dueOfLeaders shard.Revision
	var heldBack storage.DeletedKeys // that wait for C
	for _, t := range c.m.cfg.Store.Trackers() {
		s, _ := t.replica.State()
		t.history.record(&s, now, retention)
		if released != 0 || !rules.FollowsRetention() {
			t.history.estimateReached(&s)
		}
		written += t.history.newVersions(&s)
		t.proposeThreshold(rules, now-retention, released, c.aged)
		if deleted := t.gc.deleted; deleted.UpTo == c.learned {
			heldBack.Add(deleted)
		}
		own := t.history.revisionAt(now-retention, shard.MaxRevision)
		if s.LastRevision == released && s.GCThreshold < released {
			own = released
		}
		if due = max(due, own); t.replica.Status().Leading {
			dueOfLeaders = max(dueOfLeaders, own)
		}
	}
	c.m.pacer.tick(now, written)
	isLargeDelete := heldBack.Keys > heldBackKeysMax || heldBack.Bytes > heldBackBytesMax
	switch {
	case c.asking || c.aged != c.learned:
	case due != 0 && due == c.learned &&
		(isLargeDelete || c.m.diskPressure.Load() > 0 || c.m.cfg.Store.AnyDiskFull()):
		c.advancePast(due)
	case !rules.FollowsRetention():
		c.followPolicy(rules, now, due)
	case dueOfLeaders == 0 || dueOfLeaders < c.learned:
	case due > c.learned || now-c.learnedAt >= retention:
		c.asking = true
		c.m.cfg.Revisions.Compact(due, c.answered)
	}
}

// followPolicy advances C as far as the rules demand. It asks in any case, to learn how far others have. Only the meta
// shard's leader follows the schedule. Each node bounds its own history, but not beyond due, which would free nothing.
func (c *compaction) followPolicy(rules *autocompact.Rules, now time.Duration, due shard.Revision) {
	revisions, trackers := c.m.cfg.Revisions, c.m.cfg.Store.Trackers()
	scheduled := c.schedule.advance(rules.Policy, now, c.m.cfg.Store.Activity().Newest)
	target := c.learned
	if !rules.Off && len(trackers) > 0 && trackers[0].shardID == shard.MetaID && trackers[0].replica.Status().Leading {
		target = max(target, scheduled)
		// The answer lets Newest include the shards that are not here, also on a standby.
		revisions.IsAllocated(shard.MaxRevision, func(bool, error) {})
	}
	bounded := c.bound.target(rules, trackers, c.learned, due)
	c.asking = true
	revisions.Compact(max(target, bounded), func(compacted shard.Revision, err error) {
		if err == nil && bounded > target && compacted == bounded {
			c.m.cfg.Queue.Submit(func() { c.bound.report(c.m, rules, compacted) })
		}
		c.answered(compacted, err)
	})
}

// followRequests releases the requested compaction when its grace has passed, and then takes the next one.
func (c *compaction) followRequests(now, grace time.Duration) {
	if now-c.requestedAt >= grace {
		c.released = c.requested
		c.learned, c.aged = max(c.learned, c.released), max(c.aged, c.released)
	}
	if c.released == c.requested {
		c.requested, c.requestedAt = max(c.requested, c.m.cfg.Store.RequestedCompaction()), now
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
