package etcdsnapshot

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	keyBucket    = "key"
	leaseBucket  = "lease"
	metaBucket   = "meta"
	authBucket   = "auth"
	userBucket   = "authUsers"
	roleBucket   = "authRoles"
	memberBucket = "members"

	authEnabledKey  = "authEnabled"
	authEnabled     = "\x01"
	authRevisionKey = "authRevision"

	versionKey = "storageVersion"
	appliedKey = "consistent_index"
	savedKey   = "Kiloraft.saved" // sorts before compactionKeys

	tombstoneMark = 't'
)

var compactionKeys = []string{"finishedCompactRev", "scheduledCompactRev"}

func appendRevision(b []byte, revision, index int64) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(revision))
	return binary.BigEndian.AppendUint64(append(b, '_'), uint64(index))
}

func decodeRevision(b []byte) (revision int64, tombstone bool, err error) {
	tombstone = len(b) == 18 && b[17] == tombstoneMark
	if len(b) != 17 && !tombstone || b[8] != '_' || b[0] >= 0x80 {
		return 0, false, fmt.Errorf("%w: %.32x is not a revision", ErrDamaged, b)
	}
	return int64(binary.BigEndian.Uint64(b)), tombstone, nil
}

const leaseIDField, leaseTTLField = 1, 2

func encodeLease(id, ttl int64) (value []byte) {
	value = protowire.AppendVarint(protowire.AppendTag(value, leaseIDField, protowire.VarintType), uint64(id))
	return protowire.AppendVarint(protowire.AppendTag(value, leaseTTLField, protowire.VarintType), uint64(ttl))
}

func decodeLease(b []byte) (id, ttl int64, err error) {
	for len(b) > 0 {
		field, kind, length := protowire.ConsumeField(b)
		if length < 0 {
			return 0, 0, fmt.Errorf("%w: a lease: %w", ErrDamaged, protowire.ParseError(length))
		}
		if kind == protowire.VarintType {
			_, _, tagLength := protowire.ConsumeTag(b)
			switch v, _ := protowire.ConsumeVarint(b[tagLength:]); field {
			case leaseIDField:
				id = int64(v)
			case leaseTTLField:
				ttl = int64(v)
			}
		}
		b = b[length:]
	}
	if id == 0 || ttl <= 0 {
		return 0, 0, fmt.Errorf("%w: lease %x has a time to live of %d s", ErrDamaged, id, ttl)
	}
	return id, ttl, nil
}
