package storage

import "bytes"

// Quarantine returns the record of the spans that are in quarantine, or nil.
func (e *Engine) Quarantine() ([]byte, error) {
	record, _, err := readRecord(e.db, quarantineKey(), func(b []byte) ([]byte, error) { return bytes.Clone(b), nil })
	return record, err
}

// PutQuarantine stages that record; nil removes it. The cluster's version must be 9 or later.
func (b *Batch) PutQuarantine(record []byte) {
	if record == nil {
		b.delete(quarantineKey())
		return
	}
	b.set(quarantineKey(), record)
}
