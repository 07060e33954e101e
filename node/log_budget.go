package node

import (
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// logBudgetDivisor gives the logs that are kept for absent replicas a twentieth of the disk.
	logBudgetDivisor = 20
	// unknownDiskLogBudget is for a file system that does not tell its size.
	unknownDiskLogBudget = 1 << 30
)

// logBudget returns the argument of raftgroup.Host.SetLogBudget.
func logBudget(pressure int32, capacity uint64) int64 {
	switch {
	case pressure > 0:
		return 0
	case capacity == 0:
		return unknownDiskLogBudget
	}
	return int64(capacity / logBudgetDivisor)
}

// logRoom returns the argument of raftgroup.Host.SetLogRoom.
func logRoom(capacity, available uint64, fullSpace int) int64 {
	if capacity == 0 {
		return unknownDiskLogBudget
	}
	return int64(placement.DiskRoom(capacity, available, fullSpace))
}

// shardBytes is raftgroup.Config.ShardBytes.
func (n *Node) shardBytes(id shard.ID) int64 {
	r, ok := n.store.Replica(id)
	if !ok {
		return 0
	}
	_, bytes := r.Estimate()
	return int64(bytes)
}
