package revision

import (
	"encoding/binary"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// Record is what the meta shard stores about revisions. Only the oracle and a recovery write it.
//
// Invariant: Compacted <= Bound < shard.MaxRevision.
type Record struct {
	Bound     shard.Revision // no revision above it was ever allocated
	Compacted shard.Revision
}

// InitialRecord returns the record of a new cluster.
func InitialRecord() Record { return Record{Bound: shard.InitialRevision} }

// RecordKey returns the full key of the record.
func RecordKey() []byte { return append([]byte{shard.SystemKeyspace}, "rev/record"...) }

// Encode returns both revisions, in 8 bytes each, big endian.
func (r Record) Encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(r.Bound)), uint64(r.Compacted))
}

// DecodeRecord decodes what Encode returned. The error is an InternalError.
func DecodeRecord(b []byte) (Record, error) {
	if len(b) == 16 {
		r := Record{shard.Revision(binary.BigEndian.Uint64(b)), shard.Revision(binary.BigEndian.Uint64(b[8:]))}
		if r.Compacted <= r.Bound && r.Bound < shard.MaxRevision {
			return r, nil
		}
	}
	return Record{}, &shard.InternalError{Reason: fmt.Sprintf("the meta shard's record of revisions is corrupt: %.32x", b)}
}
