package machine

// A restore fills a shard that was never written with versions that keep their revisions.
//
//	untouched --KindBeginRestore--> restoring --KindEndRestore--> restored
//	                                 ^     |
//	                                 +-----+ KindRestore
//
// Everywhere else versions arrive in the order of their revisions, and none is above the last revision. A restoring shard
// breaks both rules, so nothing may depend on its data: it refuses writes here, and its replicas refuse reads. Its last
// revision stays shard.InitialRevision, which is below every row. So a digest covers no row, and garbage collection does not begin.
//
// For the same reason rows may reach the store before the batch of their turn, as a table that skips the WAL. After a crash their
// entry is applied again.
//
// The end raises the GC threshold above all rows, and the last revision above the threshold. From then on the rules hold again:
// the shard looks like one whose whole history was collected.
//
// The shard remembers its restore after the end. So a begin or an end that is repeated, however late, succeeds and changes
// nothing. Rows that arrive late are refused: their key may have been deleted and collected, and would come back.
//
// A client's write may reach one shard before the begin, while others are restoring already. The restore is then cancelled
// in all of them. That is possible only before the first row.

import (
	"fmt"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// WaitsForRestore reports whether a restoring shard refuses commands of a kind. It takes those that touch no key. Among them
// are those that end a transaction: the transaction may hold a part in a shard that has refused the begin. merge.go has the rules for merges.
func WaitsForRestore(kind shard.Kind) bool {
	switch kind {
	case shard.KindComputeDigest, shard.KindCompareDigest, shard.KindSplit, shard.KindResolve, shard.KindFence, shard.KindForget:
		return false
	}
	return !kind.IsAboutRestore() && !kind.IsAboutMerge()
}

func (m *Machine) beginRestore(c *shard.Command) raftgroup.Result {
	s, restore := &m.state, shard.Restore{ID: c.Restore, Threshold: c.Revision}
	switch {
	case s.Restore == restore:
	case s.Restore.ID != 0:
		return m.refuseBegin("belongs to another restore, or to one that was cancelled")
	case s.Descriptor.Merge.Phase == shard.MergeOpen:
		return raftgroup.Result{Err: shard.ErrBusy}
	case s.LastRevision > shard.InitialRevision || len(s.Parts) > 0 || len(s.Decisions) > 0:
		return m.refuseBegin("has been written to")
	}
	s.Restore, m.turn.beganRestore = restore, true
	return m.shardEnd()
}

// restore writes rows, and reads nothing. A repetition writes the same bytes again, because the versions name no operation.
func (m *Machine) restore(b *storage.Batch, c *shard.Command) raftgroup.Result {
	s, rows := &m.state, shard.RestoreRows(c.Value)
	switch {
	case s.Restore.ID != c.Restore:
		return m.refuseRestore("is not part of this restore")
	case !s.Restoring():
		return m.refuseRestore("takes no more rows: the restore has ended")
	}
	for row := range rows.All() {
		if row.Revision >= s.Restore.Threshold {
			return m.refuseRestore(fmt.Sprintf("takes rows below revision %d, and a key has revision %d", s.Restore.Threshold, row.Revision))
		}
	}
	for row := range rows.All() {
		m.count(row.Key, row.Value)
	}
	if m.turn.beganRestore { // until the begin is committed, rows must not be visible or survive a crash
		b.PutRows(rows)
	} else {
		b.IngestRows(&s.Descriptor, rows)
		m.turn.closeView() // a write may follow the end in this turn
	}
	return raftgroup.Result{}
}

func (m *Machine) endRestore(c *shard.Command) raftgroup.Result {
	s := &m.state
	switch {
	case c.Abort:
		return m.cancelRestore(c.Restore)
	case s.Restore.ID != c.Restore || s.Restore.Threshold == 0:
		return m.refuseRestore("is not part of this restore")
	}
	if s.Restoring() {
		s.LastRevision = s.Restore.Threshold + 1
		s.GCThreshold = s.Restore.Threshold
	}
	return m.shardEnd()
}

// cancelRestore leaves the ID in the state, so that a late begin is refused. A shard of another restore refuses that anyway.
func (m *Machine) cancelRestore(id shard.RestoreID) raftgroup.Result {
	switch s := &m.state; {
	case s.Restore.ID == 0:
		s.Restore.ID = id
	case s.Restore.ID != id || s.Restore.Threshold == 0:
	case s.Versions > 0 || !s.Restoring():
		return m.refuseRestore("has rows of the restore, or has ended it, so it cannot be cancelled")
	default:
		s.Restore.Threshold = 0
	}
	return m.shardEnd()
}

func (m *Machine) refuseBegin(reason string) raftgroup.Result {
	return raftgroup.Result{Err: &shard.InvalidError{Field: "cluster", Reason: fmt.Sprintf("is not new: shard %d %s; restore into a new cluster", m.state.Descriptor.ID, reason)}}
}

func (m *Machine) refuseRestore(reason string) raftgroup.Result {
	return raftgroup.Result{Err: &shard.InvalidError{Field: "restore", Reason: fmt.Sprintf("is refused: shard %d %s", m.state.Descriptor.ID, reason)}}
}

// shardEnd returns the result that tells the sender where the next shard begins.
func (m *Machine) shardEnd() raftgroup.Result {
	return raftgroup.Result{Detail: &shard.Result{Resume: m.state.Descriptor.Span.End}}
}
