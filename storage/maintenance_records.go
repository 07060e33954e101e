package storage

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// A replica's background work keeps local records, which package replica/internal/maintenance encodes. They belong to
// cluster version 10. No snapshot carries them.

// GCRecord returns what garbage collection has recorded of a shard's replica, or nil. The installation of a snapshot,
// a recovery and a removal delete the record. So must whoever else writes versions without the running replica.
func (e *Engine) GCRecord(id shard.ID) ([]byte, error) { return e.opaqueRecord(id, gcRecord) }

// PutGCRecord stages that record. nil removes it.
func (b *Batch) PutGCRecord(id shard.ID, record []byte) {
	if record == nil {
		b.delete(recordKey(id, gcRecord))
	} else {
		b.set(recordKey(id, gcRecord), record)
	}
}

// CheckRecord returns what a shard's replica has recorded of its consistency checks, or nil. A removal deletes it.
func (e *Engine) CheckRecord(id shard.ID) ([]byte, error) { return e.opaqueRecord(id, checkRecord) }

// PutCheckRecord stages that record.
func (b *Batch) PutCheckRecord(id shard.ID, record []byte) { b.set(recordKey(id, checkRecord), record) }

func (e *Engine) opaqueRecord(id shard.ID, kind recordKind) ([]byte, error) {
	clone := func(b []byte) ([]byte, error) { return bytes.Clone(b), nil }
	record, _, err := readRecord(e.db, recordKey(id, kind), clone)
	return record, err
}
