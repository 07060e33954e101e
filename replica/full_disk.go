package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// DiskLevel says how much space a node has left. The zero value is that of a node which cannot be counted on.
type DiskLevel uint8

const (
	DiskRoomy     DiskLevel = iota + 1 // it has no pressure
	DiskLow                            // it has pressure, and is not full
	DiskFull                           // only the reserve is left
	DiskExhausted                      // less than half of the reserve is left
)

// updateBytesPerSecond bounds the updates that the leaders of a node send to full disks. Old versions are kept for a
// minute then, so those of three nodes fit into half of the smallest usual reserve.
const updateBytesPerSecond = 1 << 20

// DiskGuard keeps this node's leaders from filling a disk up. Its methods are safe for concurrent use.
//
// In the simple case all disks fill at about the same rate. A shard with a replica on a full disk then takes only
// small updates (updates.go), and with one on an exhausted disk no values at all. Learners count, because they receive
// the same log. Deletes go on and reach every replica, so all disks get their space back. Writes to the system keyspace
// go on, too: without its records the cluster could not move data away.
//
// What breaks: one disk is filled by other files, or is much smaller. It would stop a cluster that has plenty of room.
//
// The rule: a shard spares a full node if a majority of its voters are two levels better off. It then sends that node
// no entries, and refuses nothing because of it. One level is not enough, because a spared node gets no deletes either.
type DiskGuard struct {
	store     *Store
	levels    atomic.Pointer[diskLevels] // nil if no disk is full
	paidUntil atomic.Int64               // by Env.Now: when the updates so far are within their rate
}

type diskLevels map[shard.NodeID]DiskLevel

// Disks returns the store's guard of disks.
func (s *Store) Disks() *DiskGuard { return &s.disks }

// Set takes the levels of all nodes, and keeps the map. It is empty if no disk is full.
func (g *DiskGuard) Set(levels map[shard.NodeID]DiskLevel) {
	if len(levels) == 0 {
		g.levels.Store(nil)
		return
	}
	g.levels.Store(new(diskLevels(levels)))
}

// Spares reports whether a shard goes on without a node. It is the raft host's Config.Spares.
func (g *DiskGuard) Spares(id shard.ID, node shard.NodeID) bool {
	levels := g.levels.Load()
	if levels == nil {
		return false
	}
	r, ok := g.store.replicas.get(id)
	return ok && levels.spares(r.descriptor.Load(), node)
}

// AnyFull reports whether the disk of any node is full.
func (g *DiskGuard) AnyFull() bool { return g.levels.Load() != nil }

// SparesThisNode reports whether one of its shards does.
func (g *DiskGuard) SparesThisNode() bool {
	levels, self := g.levels.Load(), g.store.cfg.Node
	return levels != nil && (*levels)[self] >= DiskFull &&
		slices.ContainsFunc(g.store.replicas.all(), func(r *Replica) bool { return levels.spares(r.descriptor.Load(), self) })
}

// FullNodes returns, in order, the nodes whose full disk makes a shard of this node refuse writes. This node is among
// them whenever its disk is full.
func (g *DiskGuard) FullNodes() []shard.NodeID {
	levels := g.levels.Load()
	if levels == nil {
		return nil
	}
	var full []shard.NodeID
	if self := g.store.cfg.Node; (*levels)[self] >= DiskFull {
		full = append(full, self)
	}
	for _, d := range g.store.replicas.within(shard.UserSpan()) {
		for _, m := range d.Replicas {
			if (*levels)[m.Node] >= DiskFull && !slices.Contains(full, m.Node) && !levels.spares(d, m.Node) {
				full = append(full, m.Node)
			}
		}
	}
	slices.Sort(full)
	return full
}

func (l diskLevels) spares(d *shard.Descriptor, node shard.NodeID) bool {
	if d == nil || l[node] < DiskFull {
		return false
	}
	for _, half := range [...]shard.Role{shard.Incoming, shard.Outgoing} {
		voters, better := 0, 0
		for _, m := range d.Replicas {
			if m.Role != shard.Voter && m.Role != half {
				continue
			}
			voters++
			if level := l[m.Node]; level != 0 && level+2 <= l[node] {
				better++
			}
		}
		if better <= voters/2 {
			return false
		}
	}
	return true
}

// check returns the error of a command for which no disk has room, whatever its keys hold. Otherwise full names a node
// if the command may only update keys.
func (g *DiskGuard) check(r *Replica, c *shard.Command) (full shard.NodeID, err error) {
	levels := g.levels.Load()
	piece := c.Kind == role.KindWriteIf && role.StoresPiece(c.Value)
	piece = piece || (c.IsAboutDeposit() && len(c.Value) > 0)
	if levels == nil || ((c.System() || !c.StoresValue()) && c.Kind != role.KindReplay && !piece) {
		return 0, nil
	}
	d := r.descriptor.Load()
	for _, m := range d.Replicas {
		switch level := (*levels)[m.Node]; {
		case level < DiskFull:
		case levels.spares(d, m.Node):
			if m.ID == r.replicaID {
				return 0, shard.ErrBusy // it is about to hand its leaders over
			}
		case level == DiskExhausted || c.Kind == shard.KindRestore || piece:
			return 0, &shard.DiskFullError{Node: m.Node}
		case c.Kind == role.KindReplay: // it may use the reserve, because a promotion waits for all sealed pieces
		default:
			full = m.Node
		}
	}
	return full, nil
}

// payUpdate returns shard.ErrBusy if the updates so far are more than a second ahead of their rate.
func (g *DiskGuard) payUpdate(bytes int) error {
	for {
		now, paidUntil := int64(g.store.cfg.Env.Now()), g.paidUntil.Load()
		if paidUntil > now+int64(time.Second) {
			return shard.ErrBusy
		}
		if g.paidUntil.CompareAndSwap(paidUntil, max(paidUntil, now)+int64(bytes)*int64(time.Second)/updateBytesPerSecond) {
			return nil
		}
	}
}
