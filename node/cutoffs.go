package node

import "time"

// CutoffsSpread is the time in which nodes read the cutoffs after a change of the meta shard.
const CutoffsSpread = settingsInterval * 3 / 2

// CompactionSpread returns how long a requested compaction takes to reach the nodes that hear from the meta shard. It
// is 0 if each has a replica of that shard, which tells it at once (metaWritten).
func (n *Node) CompactionSpread() time.Duration {
	if meta, _, known := n.Meta(); known && len(meta.Replicas) >= len(n.Addresses()) {
		return 0
	}
	return CutoffsSpread
}
