package clusterid

import (
	"encoding/binary"

	"github.com/kiloraft/kiloraft/shard"
)

// MemberID returns the ID under which etcd's API shows a node. Node 0, which stands for none, has ID 0.
func MemberID(cluster shard.ClusterID, node shard.NodeID) uint64 {
	if node == 0 {
		return 0
	}
	return tag(cluster) ^ uint64(node)
}

// NodeOf is the inverse of MemberID. For another cluster's member it returns an ID of at least 1<<32, which no node has.
func NodeOf(cluster shard.ClusterID, member uint64) shard.NodeID {
	return shard.NodeID(tag(cluster) ^ member)
}

// tag returns the high half of a cluster's member IDs. Its first digit is never 0, so all IDs are printed with 16
// digits, and none is a substring of another.
func tag(cluster shard.ClusterID) uint64 {
	if cluster[6] != taggedVersion {
		return 0
	}
	return uint64(binary.BigEndian.Uint32(cluster[:]))<<32 | 1<<60
}
