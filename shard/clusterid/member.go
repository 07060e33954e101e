package clusterid

import (
	"encoding/binary"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// MemberID returns the ID under which etcd's API shows a node while a cluster version is active. Node 0, which stands
// for none, has ID 0.
func MemberID(cluster shard.ClusterID, active clusterversion.Version, node shard.NodeID) uint64 {
	if node == 0 {
		return 0
	}
	return tag(cluster, active) ^ uint64(node)
}

// NodeOf is the inverse of MemberID at any cluster version. For another cluster's member it returns an ID of at least
// 1<<32, which no node has.
func NodeOf(cluster shard.ClusterID, member uint64) shard.NodeID {
	return shard.NodeID(min(tag(cluster, clusterversion.V15)^member, tag(cluster, clusterversion.V16)^member))
}

// tag returns the high half of a cluster's member IDs. Its first digit is never 0, so all IDs are printed with the same
// number of digits, and none is a substring of another.
func tag(cluster shard.ClusterID, active clusterversion.Version) uint64 {
	random := uint64(binary.BigEndian.Uint32(cluster[:]))
	switch {
	case cluster[6] != taggedVersion:
		return 0
	case active < clusterversion.V16:
		return random<<32 | 1<<60
	}
	return random>>12<<32 | 1<<52
}
