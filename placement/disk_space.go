package placement

import (
	"fmt"
	"math"
)

// A disk counts as full when less than a reserve is free. The reserve is a percentage of the disk,
// within bounds:
//
//   - at most freeReserveMax bytes, because a percentage of a large disk is more than a node needs;
//   - at least freeReserveMin bytes or, on a small disk, an eighth of it. A node needs that to
//     flush, to compact and to accept deletes. Package storage makes its memtables small enough.
const (
	freeReserveMax = 4 << 30
	freeReserveMin = 512 << 20
)

// diskReserve returns the bytes that stay free on a disk. fullSpace is the percentage that may be
// used.
func diskReserve(capacity uint64, fullSpace int) float64 {
	share := float64(capacity) * float64(100-fullSpace) / 100
	return max(min(freeReserveMax, share), min(freeReserveMin, float64(capacity)/8))
}

// DiskRoom returns the bytes that may be written before a disk counts as full. A fullSpace of 0 is the default.
func DiskRoom(capacity, available uint64, fullSpace int) uint64 {
	reserve := diskReserve(capacity, Limits{FullSpace: fullSpace}.withDefaults().FullSpace)
	return available - min(available, uint64(reserve))
}

// DiskPressure returns how far a disk is from low on space to full: 0 or less if it is not low, and
// 1 if it is full. A disk whose capacity is not known, 0, has no pressure.
func (l Limits) DiskPressure(capacity, available uint64) float64 {
	l = l.withDefaults()
	if DiskFull(capacity, available, 0, l.FullSpace) {
		return 1
	}
	low, full := float64(capacity)*float64(100-l.LowSpace)/100, diskReserve(capacity, l.FullSpace)
	if low <= full {
		return 0
	}
	return (low - float64(available)) / (low - full)
}

// StorePressure is DiskPressure for a store of storeBytes, which may share its disk with other files. The store
// can give back only what it takes. So it has no pressure while the disk has room for it once more beside
// the reserve, however large a share the other files take.
func (l Limits) StorePressure(capacity, available, storeBytes uint64) float64 {
	pressure := l.DiskPressure(capacity, available)
	if pressure <= 0 || pressure >= 1 {
		return pressure
	}
	room := float64(available) - diskReserve(capacity, l.withDefaults().FullSpace)
	return min(pressure, 1-room/float64(max(storeBytes, 1)))
}

// usedPercent returns how much of the node's disk is used; 0 if that is not known.
func (n *nodeStats) usedPercent() float64 {
	if n.capacity == 0 {
		return 0
	}
	return 100 * float64(n.capacity-n.available) / float64(n.capacity)
}

// isLowOnSpace reports whether replicas should go to other nodes if they can.
func (p *Plan) isLowOnSpace(n *nodeStats) bool {
	return n.capacity > 0 && n.usedPercent() >= float64(p.limits.LowSpace)
}

// stopgapSpace returns the percentage of a disk up to which it takes stopgaps. At Limits.LowSpace a node begins to
// shorten the retention, so a margin is left for writes and for the compaction of the copies.
func (p *Plan) stopgapSpace() int {
	const margin = 5
	return max(p.limits.LowSpace-margin, 0)
}

// fitsStopgap reports whether the node's disk has space for a stopgap, besides the replicas that are on their way.
// Other files may fill a disk beyond stopgapSpace. Then it is enough that there is room for the store twice more: once
// to avoid StorePressure, and once as the margin.
func (p *Plan) fitsStopgap(n *nodeStats, replicaCost int64) bool {
	coming := float64(max(n.learnerCost, 0) + n.promotedCost + replicaCost)
	if n.capacity == 0 || n.usedPercent()+100*coming/float64(n.capacity) <= float64(p.stopgapSpace()) {
		return true
	}
	room := float64(DiskRoom(n.capacity, n.available, p.limits.FullSpace)) - coming
	return room >= 2*(float64(n.storeBytes)+coming)
}

// DiskFull reports whether a disk has no space for size more bytes beside its reserve. fullSpace is
// the percentage that may be used. A disk whose capacity is not known, 0, is never full.
func DiskFull(capacity, available, size uint64, fullSpace int) bool {
	if capacity == 0 {
		return false
	}
	return float64(available)-float64(size) < diskReserve(capacity, fullSpace)
}

// FreeSpaceText returns how much of a disk is free, like "3 % of its disk free".
func FreeSpaceText(capacity, available uint64) string {
	return fmt.Sprintf("%.0f %% of its disk free", 100*float64(available)/float64(max(capacity, 1)))
}

// isFull reports whether the node's disk has no space for another replica besides those that
// are on their way. Then it does not even get a replica that is missing.
func (p *Plan) isFull(n *nodeStats, replicaCost int64) bool {
	return DiskFull(n.capacity, n.available, uint64(max(n.learnerCost, 0)+replicaCost), p.limits.FullSpace)
}

// spaceAllowsMove reports whether the disks of two nodes allow a move between them. A target that
// is low on space accepts moves only from a source whose disk is used at least as much. So
// nodes that share one disk can still be balanced.
func (p *Plan) spaceAllowsMove(source, target *nodeStats, replicaCost int64) bool {
	return !p.isFull(target, replicaCost) && (!p.isLowOnSpace(target) || math.Floor(source.usedPercent()) >= math.Floor(target.usedPercent()))
}
