package node

import (
	"math"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// snapshotSize returns what a snapshot of a shard that this node leads would take. Nothing is measured, and the result
// is zero, while the whole store is small beside the free space of the shard's members.
func (n *Node) snapshotSize(r *replica.Replica) replica.SnapshotSize {
	limits, figures := n.disks.snapshotLimits.Load(), n.disks.lastFigures.Load()
	state, initialized := r.State()
	if limits == nil || figures == nil || !initialized || len(state.Descriptor.Replicas) == 1 {
		return replica.SnapshotSize{}
	}
	limit := replica.SnapshotLimit{Bytes: math.MaxUint64, MemtableBytes: uint64(figures.MemtableBytes)}
	for _, member := range state.Descriptor.Replicas {
		if bytes, known := (*limits)[uint64(member.Node)]; known {
			limit.Bytes = min(limit.Bytes, bytes)
		}
	}
	if uint64(figures.TableBytes)+limit.MemtableBytes <= limit.Bytes/4 { // any two such shards may be merged
		return replica.SnapshotSize{}
	}
	return r.SnapshotSize(limit)
}

func describeSnapshotSize(s replica.SnapshotSize) *pb.SnapshotSize {
	return &pb.SnapshotSize{Bytes: s.Bytes, SplitKey: s.SplitKey, SplitRefusal: s.Refusal, Measuring: s.Measuring}
}

// snapshotBytes is raftgroup.Config.SnapshotBytes.
func (n *Node) snapshotBytes(id shard.ID) uint64 {
	r, ok := n.store.Replica(id)
	if !ok {
		return 0
	}
	return n.snapshotSize(r).FlushedBytes
}
