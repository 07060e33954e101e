package placement

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// A replica that is too far behind gets a snapshot, and writes it beside its old data. So a shard must fit into the
// free space of each of its nodes, with its old versions, whatever split.size and its transactions say. Smaller shards
// need less space, because each snapshot frees what it replaces.
//
// Free space goes to zero as a disk fills, and the shards must not follow it. So each bound has a floor, which is a
// fraction of what the node stores. That limits the shards that one disk can cause to a few times the divisor:
//
//	a shard is                  if its snapshot takes          and
//	split                       over 1/2 of the snapshot room  over 8 floors, or over 256 MiB
//	split for a waiting replica over 3/4 of it                 over the floor
//	merged automatically        at most 1/4 of it              or at most half of the floor
//
// A node receives two snapshots at a time, hence the half. The halves of a split have twice as much together as a merge
// allows. Nothing is split for a disk that is full, or has less room than the floor: only more space helps there.
const (
	spaceFloorDivisor = 64
	spaceFloorMin     = 4 << 20
	spaceFloorMax     = 256 << 20
	// precautionFloors is the floor, in multiples, while no replica waits for a snapshot that does not fit.
	precautionFloors = 8
)

// SnapshotSize is what a leader reports of the disk space that a snapshot of its shard would take.
type SnapshotSize struct {
	// Bytes includes old versions. It may be 0 if the shard is far below Plan.SnapshotLimits.
	Bytes uint64
	// SplitKey divides these bytes. The leader looks for it only above the limits. Refusal says why there is none.
	SplitKey []byte
	Refusal  string
	// Measuring is set while these figures are provisional, as they are after a split.
	Measuring bool
}

// SnapshotRoom returns the bytes of snapshots that a disk accepts at least. The rest is kept for the log.
func SnapshotRoom(capacity, available uint64) uint64 {
	return available - min(available, freeReserveMin, capacity/8)
}

// countSnapshot adds a shard to what its nodes store and receive.
func (p *Plan) countSnapshot(s *Shard) {
	for _, r := range s.Descriptor.Replicas {
		if n := p.node(r.Node); n != nil {
			n.snapshotBytes = addSaturated(n.snapshotBytes, s.Snapshot.Bytes)
			if progress := s.progress(r.ID); progress != nil {
				n.receivedBytes = addSaturated(n.receivedBytes, progress.SnapshotBytes)
			}
		}
	}
}

// limitsShards reports whether the node's disk bounds its shards. That of a silent node does, by its last report.
func (n *nodeStats) limitsShards() bool { return n.capacity > 0 && !n.dead }

// availableAtRest is the free space without the snapshots that the node is receiving.
func (n *nodeStats) availableAtRest() uint64 {
	return min(addSaturated(n.available, n.receivedBytes), n.capacity)
}

func (n *nodeStats) snapshotRoom() uint64 { return SnapshotRoom(n.capacity, n.availableAtRest()) }

func (n *nodeStats) spaceFloor() uint64 {
	return min(max(max(n.storeBytes, n.snapshotBytes)/spaceFloorDivisor, spaceFloorMin), spaceFloorMax)
}

// snapshotLimit is the size up to which no shard is split for the node's disk.
func (n *nodeStats) snapshotLimit() uint64 { return max(n.snapshotRoom()/2, n.spaceFloor()) }

// SnapshotLimits returns for each node the size up to which no shard is split for its disk. The caller passes them on
// to the leaders, which look for a split key above the lowest limit of their members.
func (p *Plan) SnapshotLimits() map[shard.NodeID]uint64 {
	limits := make(map[shard.NodeID]uint64, len(p.nodes))
	for i := range p.nodes {
		if n := &p.nodes[i]; n.limitsShards() {
			limits[n.id] = n.snapshotLimit()
		}
	}
	return limits
}

// spaceLack is the disk for which a shard is too large. Its zero value means that there is none.
type spaceLack struct {
	node    *nodeStats
	limit   uint64 // that the shard exceeds
	waiting bool   // the replica there needs a snapshot now, which may not fit
	full    bool   // the disk is too full for a split to help
}

// spaceLackOf returns the member's disk that a snapshot of so many bytes is too large for. One that a split helps goes
// first, and among those one with a waiting replica.
func (p *Plan) spaceLackOf(s *Shard, bytes uint64) (worst spaceLack) {
	if bytes <= spaceFloorMin || len(s.Descriptor.Replicas) == 1 || s.Descriptor.ID == shard.MetaID || s.Restoring {
		return worst
	}
	for _, r := range s.Descriptor.Replicas {
		n := p.node(r.Node)
		if n == nil || !n.limitsShards() {
			continue
		}
		room, floor, progress := n.snapshotRoom(), n.spaceFloor(), s.progress(r.ID)
		lack := spaceLack{node: n, limit: max(room/2, min(precautionFloors*floor, spaceFloorMax)),
			full: room < floor || DiskFull(n.capacity, n.availableAtRest(), 0, p.limits.FullSpace)}
		if urgent := max(room/4*3, floor); progress != nil && progress.Snapshot && bytes > urgent {
			lack.limit, lack.waiting = min(lack.limit, urgent), true
		}
		if bytes > lack.limit && (worst.node == nil || (!lack.full && (worst.full || lack.waiting))) {
			worst = lack
		}
	}
	return worst
}

func (p *Plan) spaceLack(s *Shard) spaceLack { return p.spaceLackOf(s, s.Snapshot.Bytes) }

func (l spaceLack) needsSplit() bool { return l.node != nil && !l.full }

// isStuck reports whether a replica cannot catch up until the shard is split. That split waits for no learner.
func (p *Plan) isStuck(s *Shard) bool {
	lack := p.spaceLack(s)
	return lack.needsSplit() && lack.waiting
}

// spaceSplitKey returns where the shard is split for a disk, or nil. If the newest values alone are too large, the key
// of a split by size serves, which spares the wait for a measurement.
func (p *Plan) spaceSplitKey(s *Shard) []byte {
	switch lack := p.spaceLack(s); {
	case !lack.needsSplit():
		return nil
	case len(s.Snapshot.SplitKey) == 0 && s.SplitReason == SplitBySize && s.Bytes > lack.limit:
		return s.SplitKey
	}
	return s.Snapshot.SplitKey
}

// spaceLackText says which disk the shard is too large for and what follows, or returns "".
func (p *Plan) spaceLackText(s *Shard) string {
	lack := p.spaceLack(s)
	if lack.node == nil {
		return ""
	}
	text := fmt.Sprintf("a snapshot takes about %s with old versions, and the disk of node %d has room for %s",
		words.Size(s.Snapshot.Bytes), lack.node.id, words.Size(lack.node.snapshotRoom()))
	switch {
	case lack.full:
		return text + "; the disk is too full for a split to help: free some space"
	case p.paused:
		return text + "; the shard is not split while placement is paused"
	case len(p.spaceSplitKey(s)) > 0:
		return text + fmt.Sprintf("; splitting it into shards of at most %s, so that its replicas can catch up",
			words.Size(lack.limit))
	case s.Snapshot.Refusal != "":
		return text + "; the shard cannot be split, because " + s.Snapshot.Refusal +
			": free some space, or lower kv.retention"
	case s.Snapshot.Measuring:
		return text + "; its leader is looking for the key at which to split it"
	}
	return text + "; its leader suggests no split: " +
		"during an upgrade, run `kiloraft upgrade finalize` or lower split.size"
}

func snapshotBytesTogether(left, right *Shard) uint64 {
	return addSaturated(left.Snapshot.Bytes, right.Snapshot.Bytes)
}

// FitTogether reports whether the disks of two neighbours allow an automatic merge.
func (p *Plan) FitTogether(left, right *Shard) bool { return p.diskAgainstMerge(left, right) == nil }

// diskAgainstMerge returns a node of either shard whose disk is too small for an automatic merge, or nil.
func (p *Plan) diskAgainstMerge(left, right *Shard) *nodeStats {
	bytes := snapshotBytesTogether(left, right)
	for _, s := range [...]*Shard{left, right} {
		for _, r := range s.Descriptor.Replicas {
			n := p.node(r.Node)
			if n != nil && n.limitsShards() && len(s.Descriptor.Replicas) > 1 && bytes > n.snapshotLimit()/2 {
				return n
			}
		}
	}
	return nil
}

// whyTooLargeTogether returns which disk keeps a pair from merging, or "". An operator's merge is refused only if it
// would be split again.
func (p *Plan) whyTooLargeTogether(pair *Pair) string {
	bytes := snapshotBytesTogether(pair.Left, pair.Right)
	const text = "a snapshot of both would take about %s with old versions, and the disk of node %d allows %s"
	if pair.Requested {
		if lack := p.spaceLackOf(pair.other(pair.Mover), bytes); lack.needsSplit() {
			return fmt.Sprintf(text, words.Size(bytes), lack.node.id, words.Size(lack.limit))
		}
	} else if n := p.diskAgainstMerge(pair.Left, pair.Right); n != nil {
		return fmt.Sprintf(text, words.Size(bytes), n.id, words.Size(n.snapshotLimit()/2))
	}
	return ""
}
