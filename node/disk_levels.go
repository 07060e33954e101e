package node

import (
	"maps"

	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// levelOf returns the level of a disk by what its node says of it.
func levelOf(state int32) replica.DiskLevel {
	switch state {
	case 0:
		return replica.DiskRoomy
	case diskFull:
		return replica.DiskExhausted
	case diskFullWithRoom:
		return replica.DiskFull
	}
	return replica.DiskLow
}

// currentLevels returns the levels for replica.DiskGuard while a disk is full. A node with space counts only while it
// is heard.
func (d *disks) currentLevels() map[shard.NodeID]replica.DiskLevel {
	n, self := d.node, d.node.cfg.Identity.Node
	levels := make(map[shard.NodeID]replica.DiskLevel)
	for _, id := range append(append(sortedNodes(n.addresses.All()), sortedNodes(d.peers)...), self) {
		level := levelOf(d.peers[id].state)
		if id == self {
			level = levelOf(d.state)
		}
		heard := id == self || n.host.SupportedBy(id)
		if level >= replica.DiskFull || heard {
			levels[id] = level
		}
	}
	return levels
}

// setLevels hands the store the levels, which are nil if no disk is full. A shard that has spared a node may sleep.
func (d *disks) setLevels(levels map[shard.NodeID]replica.DiskLevel) {
	guard, before := d.node.store.Disks(), d.levels
	guard.Set(levels)
	d.levels = levels
	if !maps.Equal(levels, before) {
		for _, id := range sortedNodes(before) {
			if before[id] >= replica.DiskFull {
				d.node.host.WakeGroupsOf(id)
			}
		}
	}
	spared := guard.SparesThisNode()
	if was := d.spared.Swap(spared); spared && !was {
		d.node.log.Warn("the disk is full; nodes that have space are continuing without this node until space is freed")
	}
}
