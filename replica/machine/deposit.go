package machine

import (
	"bytes"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// A deposit has rows that wait in a standby's shard for their replay (node/standbykeeper/deposit.go). It is a marker
// at a key without a value. So no read, count or watch sees it, it follows its key through splits and snapshots, and
// garbage collection removes it even if its owner has failed.

func (m *Machine) applyDeposit(b *storage.Batch, c *shard.Command) (raftgroup.Result, error) {
	d, _ := role.DecodeDeposit(c.Expect) // checked
	switch {
	case !m.state.Role.Mode.Replays():
		return m.noStandby(), nil
	case d.Read:
		return m.readDeposit(c.Key, shard.Revision(d.Revision))
	}
	v, err := m.valueVersionAt(c.Key, shard.MaxRevision)
	if err != nil {
		return raftgroup.Result{}, err
	}
	if v.rev != 0 {
		return raftgroup.Result{Err: &shard.InvalidError{Field: "deposit", Reason: "would hide a value"}}, nil
	}
	header := storage.VersionHeader{Tombstone: true, Marker: true, Deposit: true}
	b.PutVersion(c.Key, shard.Revision(d.Revision), header, c.Value)
	m.count(c.Key, nil) // the rows count in the shards that replay them
	return raftgroup.Result{}, nil
}

// readDeposit returns no rows at or below the GC threshold, where replicas differ. Above it only a recovery can lose a
// deposit. The operator has accepted that loss, and must still be able to promote the standby.
func (m *Machine) readDeposit(key []byte, revision shard.Revision) (raftgroup.Result, error) {
	d := &m.state.Descriptor
	if revision <= m.state.GCThreshold {
		return raftgroup.Result{}, nil
	}
	switch v, found, err := m.versionAt(key, revision); {
	case err != nil:
		return raftgroup.Result{}, err
	case found && v.rev == revision && v.header.Deposit:
		return raftgroup.Result{Detail: &shard.Result{Value: bytes.Clone(v.value)}}, nil
	case d.WasRecovered():
		return raftgroup.Result{}, nil
	}
	return raftgroup.Result{Err: &shard.NotReadyError{Shard: d.ID, Reason: "it lacks staged rows of the standby"}}, nil
}
