package machine

// A restore fills a shard that was never written with versions that keep their revisions.
//
//	untouched --KindBeginRestore--> restoring --KindEndRestore--> restored
//	                                 ^     |
//	                                 +-----+ KindRestore
//
// Everywhere else versions arrive in the order of their revisions, and none is above the last revision. A restoring shard
// breaks both rules, so nothing may depend on its data: it refuses writes here, and its replicas refuse reads. Its last
// revision stays shard.InitialRevision, which is below every row. So a digest covers no row, and garbage collection sees none.
//
// The end raises the GC threshold above all rows, and the last revision above the threshold. From then on the rules hold again:
// the shard looks like one whose whole history was collected.
//
// The shard remembers its restore after the end. So a begin or an end that is repeated, however late, succeeds and changes
// nothing. Rows that arrive late are refused: their key may have been deleted and collected, and would come back.

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/planted"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func (m *Machine) beginRestore(c *shard.Command) raftgroup.Result {
	s, restore := &m.state, shard.Restore{ID: c.Restore, Threshold: c.Revision}
	switch {
	case s.Restore == restore:
	case s.Restore.ID != 0:
		return m.refuseRestore("belongs to another restore; restore into a new cluster")
	case s.LastRevision > shard.InitialRevision || len(s.Parts) > 0 || len(s.Decisions) > 0:
		return m.refuseRestore("has been written to; restore into a new cluster")
	}
	s.Restore = restore
	return m.shardEnd()
}

// restore writes rows, and reads nothing. A repetition writes the same bytes again, because the versions name no operation.
func (m *Machine) restore(b *storage.Batch, c *shard.Command) raftgroup.Result {
	s, rows := &m.state, shard.RestoreRows(c.Value)
	switch {
	case s.Restore.ID != c.Restore:
		return m.refuseRestore("is not part of this restore")
	case !s.Restoring() && !planted.On(planted.RestoreAfterEnd):
		return m.refuseRestore("takes no more rows: the restore has ended")
	}
	for row := range rows.All() {
		if row.Revision >= s.Restore.Threshold {
			return m.refuseRestore(fmt.Sprintf("takes rows below revision %d, and key %s has revision %d", s.Restore.Threshold, shard.FormatKey(row.Key), row.Revision))
		}
	}
	for row := range rows.All() {
		m.writeVersion(b, row.Revision, row.Key, storage.VersionHeader{KeyMeta: row.KeyMeta}, row.Value)
	}
	return raftgroup.Result{}
}

func (m *Machine) endRestore(c *shard.Command) raftgroup.Result {
	s := &m.state
	if s.Restore.ID != c.Restore {
		return m.refuseRestore("is not part of this restore")
	}
	if s.Restoring() {
		s.LastRevision = s.Restore.Threshold + 1
		if !planted.On(planted.ThresholdAtRestored) {
			s.GCThreshold = s.Restore.Threshold
		}
	}
	return m.shardEnd()
}

func (m *Machine) refuseRestore(reason string) raftgroup.Result {
	return raftgroup.Result{Err: &shard.InvalidError{Field: "restore", Reason: fmt.Sprintf("is refused: shard %d %s", m.state.Descriptor.ID, reason)}}
}

// shardEnd returns the result that tells the sender where the next shard begins.
func (m *Machine) shardEnd() raftgroup.Result {
	return raftgroup.Result{Detail: &shard.Result{Resume: m.state.Descriptor.Span.End}}
}
