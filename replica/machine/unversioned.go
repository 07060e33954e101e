package machine

import (
	"bytes"
	"encoding/binary"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// applyUnversioned executes a command on the system keyspace, whose keys have one value
// each. It sees all writes before it in the log, those of the same turn too.
func (m *Machine) applyUnversioned(b *storage.Batch, c *shard.Command) (raftgroup.Result, error) {
	switch c.Kind {
	case shard.KindPut:
		m.set(b, c.Key, c.Value)
		return raftgroup.Result{}, nil
	case shard.KindDelete:
		m.remove(b, c.Key)
		return raftgroup.Result{}, nil
	case shard.KindIncrement:
		return m.increment(b, c)
	default:
		return m.compareAndPut(b, c)
	}
}

// increment adds to a counter of 8 bytes, big endian. A missing key counts as 0.
func (m *Machine) increment(b *storage.Batch, c *shard.Command) (raftgroup.Result, error) {
	value, found, err := m.getUnversioned(c.Key)
	if err != nil {
		return raftgroup.Result{}, err
	}
	var n uint64
	if found {
		if len(value) != 8 {
			return raftgroup.Result{Err: &shard.InvalidError{Field: "key", Reason: "holds no counter"}}, nil
		}
		n = binary.BigEndian.Uint64(value)
	}
	if n+c.Delta < n {
		return raftgroup.Result{Err: &shard.InvalidError{Field: "delta", Reason: "makes the counter larger than 64 bits"}}, nil
	}
	sum := binary.BigEndian.AppendUint64(nil, n+c.Delta)
	m.set(b, c.Key, sum)
	return raftgroup.Result{Found: found, Data: sum}, nil
}

// compareAndPut writes or removes the key if it has the expected value. ExpectAbsent takes
// precedence over Expect.
func (m *Machine) compareAndPut(b *storage.Batch, c *shard.Command) (raftgroup.Result, error) {
	value, found, err := m.getUnversioned(c.Key)
	if err != nil {
		return raftgroup.Result{}, err
	}
	holds := !found
	if !c.ExpectAbsent {
		holds = found && bytes.Equal(value, c.Expect)
	}
	if !holds {
		return raftgroup.Result{Data: bytes.Clone(value)}, nil
	}
	if c.Delete {
		m.remove(b, c.Key)
	} else {
		m.set(b, c.Key, c.Value)
	}
	return raftgroup.Result{Found: true}, nil
}

func (m *Machine) set(b *storage.Batch, key, value []byte) {
	b.PutUnversioned(key, value)
	m.turn.setUnversioned(key, bytes.Clone(value), true)
	m.count(key, value)
}

func (m *Machine) remove(b *storage.Batch, key []byte) {
	b.DeleteUnversioned(key)
	m.turn.setUnversioned(key, nil, false)
	m.count(key, nil)
}
