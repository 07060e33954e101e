package sharedlease

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Sessions and IDs have tag above their lowBits. Such IDs are reserved: the lessor chooses them for
// no other lease, and only restores and imports may ask for them.
const (
	tag     = 0x74746c // "ttl"
	lowBits = 40
)

// The refusals of what would let one caller control the keys of others.
var (
	ErrControl = &shard.InvalidError{Field: "lease", Reason: "is shared by unrelated keys that were put with a TTL, " +
		"so it cannot be revoked or renewed; delete your key to remove it, or put it again to extend its TTL"}
	ErrAttach = &shard.InvalidError{Field: "lease", Reason: "is shared by unrelated keys that were put with a TTL, " +
		"so it takes no further key; put the key with a TTL of its own, or grant a lease for it"}
	ErrReserved = &shard.InvalidError{Field: "lease", Reason: "has an ID that is reserved for keys that are put with " +
		"a TTL; choose another ID, or let the cluster choose"}
)

// Operation returns the grant of the lease with a TTL, in whole seconds, for a period of the wall clock.
func Operation(ttl time.Duration, period int64) shard.OpID {
	return shard.OpID{Session: shard.Session(tag<<lowBits | ttl/time.Second), Sequence: uint64(period)}
}

// IsOperation reports whether op is one of Operation.
func IsOperation(op shard.OpID) bool { return op.Session>>lowBits == tag }

// ID returns the lease of an owner for an operation, unless that ID is taken.
func ID(op shard.OpID, owner string) shard.LeaseID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %s", op.Session, op.Sequence, owner))
	return shard.LeaseID(tag<<lowBits | binary.BigEndian.Uint64(sum[:])>>(64-lowBits))
}

// IsID reports whether id is one of ID.
func IsID(id shard.LeaseID) bool { return id>>lowBits == tag }
