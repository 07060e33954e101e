package lessor

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// chooseID returns the same ID for each attempt of a grant.
//
// From cluster version 5 on it is a hash, because everybody who reads a key sees its lease. An older leader would not find such a
// lease, and grant a second one. An earlier attempt may have met a leader with either version, so both IDs are looked up.
func (t *term) chooseID(q *request, owner string) shard.LeaseID {
	if sharedlease.IsOperation(q.op) {
		return t.probeID(q, owner, uint64(sharedlease.ID(q.op, owner)))
	}
	plain, hashed := t.probeID(q, owner, plainID(q.op)), t.probeID(q, owner, hashedID(q.op))
	switch {
	case t.leases[plain] != nil:
		return plain
	case t.leases[hashed] != nil || t.cfg.Gate.IsActive(clusterversion.V5):
		return hashed
	}
	return plain
}

// plainID reveals the operation's session, and the leases of its other operations.
func plainID(op shard.OpID) uint64 { return uint64(op.Session) + op.Sequence }

func hashedID(op shard.OpID) uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(op.Session)), op.Sequence))
	return binary.BigEndian.Uint64(sum[:])
}

// probeID returns the first candidate that is free, or that the request's operation has granted. That is the first one,
// unless somebody has asked for just that ID, or another user has sent the same operation.
func (t *term) probeID(q *request, owner string, candidate uint64) shard.LeaseID {
	const stride = 0x9e3779b97f4a7c15 // odd, and far from the next operations of the session
	for ; ; candidate += stride {
		id := shard.LeaseID(candidate) & shard.MaxLeaseID
		if sharedlease.IsID(id) && !sharedlease.IsOperation(q.op) {
			continue
		}
		if l := t.leases[id]; id != 0 && (l == nil || l.grantedBy(q, owner)) {
			return id
		}
	}
}
