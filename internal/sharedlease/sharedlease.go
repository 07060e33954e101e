package sharedlease

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Sessions and IDs have tag above their lowBits. Others are random, and it does no harm if one has it by chance.
const (
	tag     = 0x74746c // "ttl"
	lowBits = 40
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
