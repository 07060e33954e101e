package catalog

import (
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/shard"
)

// The record of crossing transactions is of cluster version 14. Backups leave it out.
func crossingsKey() []byte { return append([]byte{shard.SystemKeyspace}, "crossings"...) }

// ReadCrossings reads where placement postpones splits because of transactions.
func (c *Catalog) ReadCrossings(done func(crossing.Record, error)) {
	readRecord(c, "reading the postponed splits", crossingsKey(), crossing.DecodeRecord, done)
}

// ReplaceCrossings writes that record if the stored one is still the expected one. So a late write of a deposed driver
// replaces no newer decision. done gets the record as it is then.
func (c *Catalog) ReplaceCrossings(expected, next crossing.Record, done func(crossing.Record, error)) {
	changeRecord(c, "recording the postponed splits", crossingsKey(), crossing.DecodeRecord,
		func(old crossing.Record) ([]byte, error) {
			if !old.Equal(expected) {
				return nil, nil
			}
			return next.Encode(), nil
		}, done)
}
