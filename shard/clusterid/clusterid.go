package clusterid

import (
	"encoding/binary"
	"math"

	"github.com/kiloraft/kiloraft/shard"
)

// These are values of byte 6.
const (
	randomVersion = 0x40
	forkVersion   = 0x80
	// taggedVersion is that of a cluster whose member IDs have a tag, and of its forks.
	taggedVersion = 0x81
)

// New returns the ID of a new cluster. tagged says that its member IDs differ from those of other clusters, which
// needs cluster version 15 from the start.
func New(high, low uint64, tagged bool) shard.ClusterID {
	var id shard.ClusterID
	binary.BigEndian.PutUint64(id[:8], high)
	binary.BigEndian.PutUint64(id[8:], low)
	id[6], id[8] = id[6]&0x0f|randomVersion, id[8]&0x3f|0x80
	if tagged {
		id[6], id[7] = taggedVersion, 0
	}
	return id
}

// Fork returns the ID of a cluster that goes on with the data of parent.
func Fork(parent shard.ClusterID, random uint64) shard.ClusterID {
	id := parent
	binary.BigEndian.PutUint64(id[:], random)
	id[6], id[7] = forkVersion, min(forks(parent), math.MaxUint8-1)+1
	if parent[6] == taggedVersion {
		id[6] = taggedVersion
	}
	return id
}

// IsFork reports whether an ID is a result of Fork.
func IsFork(id shard.ClusterID) bool { return forks(id) > 0 }

// Succeeds reports whether two clusters go back to one founding, and later has forked more often since then.
func Succeeds(later, earlier shard.ClusterID) bool {
	return [8]byte(later[8:]) == [8]byte(earlier[8:]) && forks(later) > forks(earlier)
}

func forks(id shard.ClusterID) byte {
	if id[6] != forkVersion && id[6] != taggedVersion {
		return 0
	}
	return id[7]
}
