package shard

import (
	"encoding/hex"
	"fmt"
	"strconv"
)

// ID identifies a shard. IDs are never reused.
type ID uint64

// MetaID is the ID of the meta shard, which covers the system keyspace.
const MetaID ID = 1

// NodeID identifies a node, which is one process with one store, within its cluster. 0
// means no node.
type NodeID uint64

// ReplicaID identifies a replica within its shard, and is its raft peer ID. IDs are never
// reused within a shard. 0 means no replica.
type ReplicaID uint64

// RecoveryJump is the smallest gap that the recovery of a shard leaves in its replica IDs, and in its
// ConfVersion. No shard ever gets as many replicas, or as many membership changes, in another way.
// Two recoveries from equally old replicas differ by less.
const RecoveryJump = 1 << 20

// RecoveredBefore reports whether the shard was recovered after replica id was added and before
// replica next was.
func (id ReplicaID) RecoveredBefore(next ReplicaID) bool { return next >= id+RecoveryJump }

// Revision is a write's place in the one order over all shards. 0 means no revision.
// Revisions stay below 1<<63, so they fit a signed integer everywhere.
type Revision uint64

// InitialRevision is the revision of the state before the first write of the cluster. So a scan of a
// shard that was never written reports a revision, too, at which it can be repeated. It is never
// allocated, and no write has it.
const InitialRevision Revision = 1

// MaxRevision is the largest possible revision. A read at it is of the latest state.
const MaxRevision Revision = 1<<63 - 1

// Session identifies one router, which sends operations for a client program or for a node. It is
// random and never 0.
type Session uint64

func (id ID) String() string        { return strconv.FormatUint(uint64(id), 10) }
func (id NodeID) String() string    { return strconv.FormatUint(uint64(id), 10) }
func (id ReplicaID) String() string { return strconv.FormatUint(uint64(id), 10) }

// ClusterID identifies a cluster: 16 random bytes, checked on every connection.
type ClusterID [16]byte

// IsZero reports whether id is not set.
func (id ClusterID) IsZero() bool { return id == ClusterID{} }

// String returns id in the notation of a UUID.
func (id ClusterID) String() string {
	h := hex.EncodeToString(id[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// ParseClusterID parses the notation that String returns.
func ParseClusterID(s string) (ClusterID, error) {
	var id ClusterID
	if len(s) != 36 || s[8] != '-' || s[13] != '-' || s[18] != '-' || s[23] != '-' {
		return id, fmt.Errorf("cluster ID %q is not a UUID", s)
	}
	h := s[:8] + s[9:13] + s[14:18] + s[19:23] + s[24:]
	b, err := hex.DecodeString(h)
	if err != nil {
		return id, fmt.Errorf("cluster ID %q is not a UUID", s)
	}
	copy(id[:], b)
	return id, nil
}

// Epoch is the version of a descriptor. Version grows when the span changes: after a split, parent and child both
// have the parent's version plus one. ConfVersion grows with membership changes and with each step of a merge. Both start at 1.
type Epoch struct {
	Version     uint64
	ConfVersion uint64
}

// FirstVersion is the version of a shard that still has its first span: it was neither
// split nor merged, nor created by a split.
const FirstVersion = 1

func (e Epoch) String() string {
	return strconv.FormatUint(e.Version, 10) + "." + strconv.FormatUint(e.ConfVersion, 10)
}

// Newer reports whether e is later than o. The epochs of a shard are totally ordered,
// because neither number ever decreases.
func (e Epoch) Newer(o Epoch) bool {
	return e.Version > o.Version || e.Version == o.Version && e.ConfVersion > o.ConfVersion
}
