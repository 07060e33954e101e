package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A node loses its disk, and a process starts on an earlier image of it. That process must exchange no message with
// any node, must end, and must not start again. Meanwhile the node joins again with an empty store.
//
// Only a node that has seen the lost part can refuse the image. So the fault waits until all nodes have.

// outdatedLifetime is the time within which the process on an image is refused, if any other node runs.
const outdatedLifetime = time.Second

// rollBackDisk takes an image of a random node's disk, to which the node may go back later.
func (n *Nemesis) rollBackDisk() bool {
	l, victim := n.cluster.loop, n.randomNode()
	if !victim.Serving() || victim == n.corruptNode {
		return false
	}
	env, engine, image := victim.env, victim.engine, victim.disk.mem.CrashClone(vfs.CrashCloneCfg{})
	victim.syncThen(func() {
		imageEnd := engine.SyncedPosition() // or less
		l.After(l.between(10*time.Millisecond, 3*time.Second), "roll back", func() {
			n.whenAllHaveSeen(victim, imageEnd, func() {
				if !n.stopped && victim.env == env && n.outdated == nil && n.canLoseDisk(victim) {
					n.injected[RollBackDisk]++
					n.startOutdated(victim, image)
				}
			})
		})
	})
	return false
}

// whenAllHaveSeen calls then once all other nodes have a durable mark of victim's store beyond a position. If one
// has no such mark now, then is never called.
func (n *Nemesis) whenAllHaveSeen(victim *Node, position uint64, then func()) {
	waiting := len(n.cluster.nodes) - 1
	for _, other := range n.cluster.nodes {
		if other == victim {
			continue
		}
		if !other.Serving() || other == n.corruptNode || other.witness.Save() != nil {
			return
		}
		if m, err := other.engine.MarkOf(victim.ID); err != nil || m.Incarnation != victim.incarnation || m.Position <= position {
			return
		}
		other.syncThen(func() {
			if waiting--; waiting == 0 {
				n.cluster.loop.After(0, "roll back", then)
			}
		})
	}
}

func (n *Nemesis) startOutdated(victim *Node, image *vfs.MemFS) {
	name := fmt.Sprintf("%s-image%d", victim.Name, n.injected[RollBackDisk])
	old := &Node{Name: name, Address: fmt.Sprintf("%s:%d", name, firstPort), ID: victim.ID, cluster: n.cluster, disk: newDisk(victim.disk.key), clockRate: victim.clockRate,
		binary: victim.binary, seenMinimum: victim.seenMinimum, incarnation: victim.incarnation, fromImage: true, outdated: true}
	old.disk.replace(image)
	n.event("%s goes back to an image of its disk", victim.Name)
	n.loseDiskOf(victim)
	n.outdated = old
	old.Start()
	n.cluster.loop.After(outdatedLifetime, "end of the image", n.endOutdated)
}

// endOutdated ends the process on an image. If it was refused, its store must be refused, too.
func (n *Nemesis) endOutdated() {
	old := n.outdated
	if n.outdated = nil; old == nil {
		return
	}
	old.crashIfUp(false, 0)
	// An image from before a finalization is not condemned. Its cluster version is refused at every start.
	if old.refusal == nil || errors.As(old.refusal, new(*clusterversion.OldStoreError)) {
		return
	}
	old.disk.DropUnsynced()
	if old.Start(); !errors.Is(old.refusal, storage.ErrCondemned) {
		old.fail("starting again", errors.New("a store that went back in time is opened"))
	}
	n.refusedImages++
}

// refusedBy is the transport's OnRefused.
func (n *Node) refusedBy(by shard.NodeID, why *transport.RefusedError) {
	if why.Reason.ConcernsStore() {
		node.Condemn(n.engine, n.ID, fmt.Errorf("node %d refuses this node: %w", by, why), n.stop, n.cluster.logger(n.Name))
	}
}
