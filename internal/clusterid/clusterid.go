package clusterid

import (
	"encoding/binary"
	"math"

	"github.com/kiloraft/kiloraft/shard"
)

const forkVersion = 0x80

// Fork returns the ID of a cluster that goes on with the data of parent.
func Fork(parent shard.ClusterID, random uint64) shard.ClusterID {
	id := parent
	binary.BigEndian.PutUint64(id[:], random)
	id[6], id[7] = forkVersion, min(forks(parent), math.MaxUint8-1)+1
	return id
}

// IsFork reports whether an ID is a result of Fork.
func IsFork(id shard.ClusterID) bool { return forks(id) > 0 }

// Succeeds reports whether two clusters go back to one founding, and later has forked more often since then.
func Succeeds(later, earlier shard.ClusterID) bool {
	return [8]byte(later[8:]) == [8]byte(earlier[8:]) && forks(later) > forks(earlier)
}

func forks(id shard.ClusterID) byte {
	if id[6] != forkVersion {
		return 0
	}
	return id[7]
}
