package maintenance

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// reclaimer gives the space of removed versions back to the file system.
//
// GC removes a version by writing a deletion, which only takes more space. The space is free when a
// compaction has merged the two. Pebble compacts because of new writes. So without this, a disk on
// which everything was deleted would stay as full as it was, until somebody writes again.
//
// When a GC run has ended and the replica's tables are more than twice as large as what is left in
// it, they are compacted. That frees at least as many bytes as it writes, so all compactions
// together write no more than clients did. Small replicas are compacted together (reclaim_emptied.go).
//
// On a disk that is low on space this is not enough. Whoever deletes a tenth of the data must get the
// space back, because values are refused until then. So the fuller the disk, the less garbage is
// tolerated, by GC as well. It is then counted in versions too: tables are compressed, so their size
// may hide it.
//
// The tables' size includes the values that they have in blob files. The engine frees the space of these once a
// compaction has dropped the references.
//
// The maintenance queue owns the fields.
type reclaimer struct {
	m          *Manager
	pool       env.Queue       // its steps wait for compactions, which can take minutes
	running    bool            // replicas are being compacted
	keepingUp  bool            // the upkeep of blob files is under way
	anyEmptied bool            // a replica was emptied since startEmptied has looked
	after      shard.ID        // the shard that was looked at last
	ctx        context.Context // ends when the store is closed
	cancel     context.CancelFunc

	upkeepTimer env.Timer // ends the rest after a step of upkeep

	compactReplica func(context.Context, shard.ID, shard.Span) error
	spanBytes      func(shard.Span) (uint64, error)
}

func (c *reclaimer) init(m *Manager) {
	c.m, c.pool = m, m.cfg.Env.NewPool("compactions", 1)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.compactReplica, c.spanBytes = m.cfg.Engine.CompactReplica, m.cfg.Engine.SpanBytes
}

// tick goes on with the replicas, and with the upkeep of blob files.
func (c *reclaimer) tick() {
	c.startAny()
	c.startEmptied()
	c.keepUp()
}

// upkeepRestFactor is the rest after a step of upkeep, as a multiple of the step's duration. A tick ends it early.
const upkeepRestFactor = 3

// keepUp gives the engine's blob files a step of upkeep if they need it, and then the next one.
func (c *reclaimer) keepUp() {
	if c.keepingUp || c.m.closed.Load() || !c.m.cfg.Engine.BlobsNeedUpkeep() {
		return
	}
	c.keepingUp = true
	if c.upkeepTimer != nil {
		c.upkeepTimer.Stop()
	}
	c.pool.Submit(func() {
		e := c.m.cfg.Env
		began := e.Now()
		err := c.m.cfg.Engine.KeepUpBlobs(c.ctx)
		rest := max(upkeepRestFactor*(e.Now()-began), time.Second)
		c.m.cfg.Queue.Submit(func() {
			c.keepingUp = false
			if err != nil { // the next tick tries again
				c.m.cfg.Logger.Debug("blob files not kept up", "error", err)
				return
			}
			c.upkeepTimer = e.AfterFunc(rest, c.m.cfg.Queue, c.keepUp)
		})
	})
}

// startAny begins to compact a replica that needs it, unless one is being compacted. Replicas take
// turns in order of shard ID: one whose compaction fails, because it needs more space than there is,
// does not hold up the others.
func (c *reclaimer) startAny() {
	if c.running || c.m.closed.Load() {
		return
	}
	for t := range takeTurns(c.m.cfg.Store.Trackers(), c.after) {
		if (t.gc.reclaim || c.m.hasDenseGarbage(&t.gc)) && !t.replica.Status().Stopped {
			c.start(t)
			return
		}
	}
}

func (c *reclaimer) start(next *Tracker) {
	c.running, c.after, next.gc.reclaim = true, next.shardID, false
	c.anyEmptied = c.anyEmptied || next.gc.emptied
	removed, dense, bytesLeft := next.gc.removed, c.m.hasDenseGarbage(&next.gc), next.gc.bytesKept
	c.pool.Submit(func() { c.compact(next, removed, dense, bytesLeft) })
}

// keyOverheadBytes is about what a table needs for a key besides its bytes. Without it a replica of tiny keys would
// seem worth compacting after each start, and after each run that has read only a few of them.
const keyOverheadBytes = 16

// resumeReclaim has a loaded replica looked at if the node may have stopped between a run and its compaction. It is
// called before the maintenance queue knows the tracker.
func (t *Tracker) resumeReclaim(state *storage.ReplicaState) {
	s, r := &t.gc, t.gc.record.Load()
	if r.removed == 0 {
		return
	}
	versions, bytes := r.writtenSince(state)
	s.removed, s.versionsLeft = r.removed, r.keys+versions
	s.bytesKept = r.liveBytes + bytes + keyOverheadBytes*s.versionsLeft
	s.reclaim, s.emptied = true, s.removed > 2*s.versionsLeft
}

// hasDenseGarbage reports whether the disk is low on space, and GC has removed many versions whose
// space it did not get back.
func (m *Manager) hasDenseGarbage(s *gcState) bool {
	return m.diskPressure.Load() > 0 && s.removed > m.toleratedGarbage(s.versionsLeft)
}

// toleratedGarbage returns how much garbage may stay beside n versions or bytes: as much again, and
// down to a twentieth of it as the disk gets full.
func (m *Manager) toleratedGarbage(n uint64) uint64 {
	return n * uint64(max(100-m.diskPressure.Load(), 5)) / 100
}

// SetDiskPressure says how far the disk is from low on space, 0, to full, 100.
func (m *Manager) SetDiskPressure(percent int) {
	m.diskPressure.Store(int32(percent))
	m.cfg.Engine.SetDiskPressure(percent)
}

// worthCompacting reports whether a compaction of tables frees more bytes than it writes.
func worthCompacting(tableBytes, bytesLeft uint64) bool {
	return tableBytes > 2*bytesLeft+tableBytesMin
}

// compact runs on the pool. removed is the number of versions that the compaction is for.
func (c *reclaimer) compact(t *Tracker, removed uint64, dense bool, bytesLeft uint64) {
	span := t.replica.Status().Descriptor.Span
	tables, err := c.spanBytes(span)
	compacted := err == nil && (dense || worthCompacting(tables, bytesLeft))
	if compacted {
		err = c.compactReplica(c.ctx, t.shardID, span)
	}
	c.m.cfg.Queue.Submit(func() {
		c.running = false
		if err != nil { // most likely the disk has too little space now; the next tick goes on
			t.m.cfg.Logger.Debug("tables not compacted", "shard", uint64(t.shardID), "error", err)
			t.gc.reclaim = true
			return
		}
		if compacted {
			t.gc.removed -= removed
			t.saveRemoved(t.gc.removed)
		}
		c.startAny()
	})
}
