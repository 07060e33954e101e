package lessor

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// chooseID returns the same ID for each attempt of a grant. It is a hash, because everybody who reads a key sees its
// lease, and must learn neither the operation's session nor the leases of its other operations.
func (t *term) chooseID(q *request, owner string) shard.LeaseID {
	if sharedlease.IsOperation(q.op) {
		return t.probeID(q, owner, uint64(sharedlease.ID(q.op, owner)))
	}
	return t.probeID(q, owner, hashedID(q.op))
}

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
