package machine

import (
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// writeConverted is writeAll for a batch that package format1 has converted, which marks it with
// Header.HasPrevious. Its puts store version 1 and their own revision as create revision, whatever they
// replace. Another replica may have applied the batch before its conversion, and has exactly that.
func (m *Machine) writeConverted(b *storage.Batch, rev shard.Revision, op shard.OpID, writes []shard.BatchOp) error {
	var deletes []shard.BatchOp
	for i := range writes {
		if writes[i].Kind == shard.KindPut {
			m.write(b, rev, op, &writes[i], shard.KeyMeta{})
		} else {
			deletes = append(deletes, writes[i])
		}
	}
	return m.writeAll(b, rev, op, deletes)
}
