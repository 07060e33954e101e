package machine

import (
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// An ordered batch gives each write its own revision, and may write a key more than once (shard.Command.IsOrdered).

// writeOrdered is writeAll for such a batch. before has what each write's key had before the batch.
func (m *Machine) writeOrdered(b *storage.Batch, first shard.Revision, op shard.OpID, writes []shard.BatchOp,
	before []shard.KeyMeta) {
	written := make(map[string]shard.KeyMeta, len(writes))
	for i := range writes {
		o, rev := &writes[i], first+shard.Revision(writes[i].Offset)
		previous, again := written[string(o.Key)]
		if !again {
			previous = before[i]
		}
		m.write(b, rev, op, o, previous)
		if o.Kind == shard.KindDelete {
			written[string(o.Key)] = shard.KeyMeta{}
		} else {
			written[string(o.Key)] = previous.AfterPut(rev, o.Lease)
		}
	}
}

// findEarlierOrdered is findEarlierWrites for such a batch, and returns its first revision. An attempt has left either
// all its writes or a marker, which is at the first key.
func (m *Machine) findEarlierOrdered(c *shard.Command) (first shard.Revision, writes int, err error) {
	rev, err := m.findOp(c.Then[0].Key, c.Op, c.StartRevision)
	if err != nil || rev == 0 {
		return 0, 0, err
	}
	if v, _, err := m.versionAt(c.Then[0].Key, rev); err != nil || v.header.Marker {
		return rev, 1, err
	}
	// The key's newest version is that of its last write.
	var offset shard.Revision
	for i := range c.Then {
		if o := &c.Then[i]; string(o.Key) == string(c.Then[0].Key) {
			offset = shard.Revision(o.Offset)
		}
	}
	// The difference is above the start revision, unless the ID was used for another operation. wasWritten notices that.
	return max(rev, c.StartRevision+1+offset) - offset, len(c.Then), nil
}
