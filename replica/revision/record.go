package revision

import (
	"encoding/binary"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// Record is what the meta shard stores about revisions. Only the oracle and a recovery write it.
//
// Invariant: Compacted <= Bound < shard.MaxRevision.
type Record struct {
	Bound     shard.Revision // no revision above it was ever allocated
	Compacted shard.Revision
	Role      role.Role // belongs to cluster version 9
}

// InitialRecord returns the record of a new cluster.
func InitialRecord() Record { return Record{Bound: shard.InitialRevision} }

// RecordKey returns the full key of the record.
func RecordKey() []byte { return append([]byte{shard.SystemKeyspace}, "rev/record"...) }

// Encode returns both revisions, in 8 bytes each, big endian. The role follows, unless it is zero.
func (r Record) Encode() []byte {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(r.Bound)), uint64(r.Compacted))
	if r.Role.Number != 0 {
		b = r.Role.Append(b)
	}
	return b
}

// DecodeRecord decodes what Encode returned. The error is an InternalError.
func DecodeRecord(b []byte) (Record, error) {
	reader := codec.NewReader(b)
	r := Record{Bound: shard.Revision(reader.Uint64()), Compacted: shard.Revision(reader.Uint64())}
	if reader.Len() > 0 {
		r.Role = role.Read(&reader)
	}
	if reader.Done() == nil && r.Compacted <= r.Bound && r.Bound < shard.MaxRevision {
		return r, nil
	}
	return Record{}, &shard.InternalError{Reason: fmt.Sprintf("the meta shard's record of revisions is corrupt: %.32x", b)}
}
