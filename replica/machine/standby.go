package machine

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// A standby's shard replays the writes of another cluster (package node/standbykeeper).
//
// Invariant: the shard has all versions up to its last revision, as any shard does. Replayed rows lie above it, where
// nobody reads, until an assignment says that all shards have theirs.

// refuseForRole refuses what would write a key of a standby. Transactions and merges from before may still end.
func (m *Machine) refuseForRole(kind shard.Kind) error {
	if !m.state.Role.Mode.Replays() {
		return nil
	}
	switch kind {
	case shard.KindPut, shard.KindDelete, shard.KindBatch, shard.KindDeleteRange, shard.KindPrepare, shard.KindDecide,
		shard.KindBeginRestore:
		return shard.ErrStandby
	}
	return nil
}

func (m *Machine) applyStandby(b *storage.Batch, c *shard.Command) (raftgroup.Result, error) {
	if err := c.Check(); err != nil {
		return raftgroup.Result{}, fmt.Errorf("%w: a command in the log: %v", shard.ErrMalformed, err)
	}
	switch c.Kind {
	case role.KindReplay:
		if c.IsAboutDeposit() {
			return m.applyDeposit(b, c)
		}
		return m.replay(b, c.Value)
	case role.KindWriteIf:
		return m.writeIf(b, c)
	}
	a, _ := role.DecodeAssignment(c.Value) // checked
	return m.assign(a), nil
}

func (m *Machine) assign(a role.Assignment) raftgroup.Result {
	s := &m.state
	switch {
	case a.Number < s.Role.Number:
		return m.shardEnd()
	case s.Descriptor.Merge.Phase == shard.MergeOpen: // its commit would pass the role on to the other shard's keys
		return raftgroup.Result{Err: shard.ErrBusy}
	case a.Floor > s.Role.Floor && len(s.Parts) > 0: // they are below the new GC threshold
		return raftgroup.Result{Err: shard.ErrBusy}
	}
	s.Role = a.Role
	if a.Mode != role.Copying {
		s.LastRevision = max(s.LastRevision, shard.Revision(a.Revision))
		s.GCThreshold = max(s.GCThreshold, shard.Revision(a.Floor))
	}
	return m.shardEnd()
}

// replay skips the rows that the shard has. No version above the last revision is collected, so all replicas agree.
func (m *Machine) replay(b *storage.Batch, rows shard.RestoreRows) (raftgroup.Result, error) {
	s := &m.state
	switch {
	case !s.Role.Mode.Replays():
		return m.noStandby(), nil
	case len(s.Parts) > 0: // what a part has read must not change
		return raftgroup.Result{Err: shard.ErrBusy}, nil
	}
	var missing []shard.Row // all look-ups come first, as in writeAll
	for row := range rows.All() {
		if row.Revision <= s.LastRevision || !s.Descriptor.Span.Contains(row.Key) {
			continue
		}
		newest, _, err := m.versionAt(row.Key, shard.MaxRevision)
		if err != nil {
			return raftgroup.Result{}, err
		}
		if newest.rev < row.Revision {
			missing = append(missing, row)
		}
	}
	for _, row := range missing {
		h := storage.VersionHeader{KeyMeta: row.KeyMeta}
		if row.Version == 0 {
			h.Tombstone, h.Version = true, 1 // it deletes a value
		}
		m.writeVersion(b, row.Revision, row.Key, h, row.Value)
	}
	m.clearRecent()
	return m.shardEnd(), nil
}

func (m *Machine) noStandby() raftgroup.Result {
	return raftgroup.Result{Err: &shard.NotReadyError{Shard: m.state.Descriptor.ID, Reason: "it is no standby"}}
}

func (m *Machine) writeIf(b *storage.Batch, c *shard.Command) (raftgroup.Result, error) {
	value, _, err := m.getUnversioned(c.Key)
	if err != nil || !bytes.Equal(value, c.Expect) {
		return raftgroup.Result{}, err
	}
	for r := codec.NewReader(c.Value); r.Len() > 0; {
		key, value := r.Bytes(), r.Bytes()
		if len(value) == 0 {
			m.remove(b, key)
		} else {
			m.set(b, key, value)
		}
	}
	return raftgroup.Result{Found: true}, nil
}
