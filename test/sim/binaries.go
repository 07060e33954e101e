package sim

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
)

// One process cannot link two binaries. So a node's binary is a number, its newest cluster version, which
// changes at restarts. clusterversion.ForTests stands for a future release: it applies puts differently, and
// has a command that older versions lack.

// binaries are those that nodes may run, the oldest first.
var binaries = func() (all []clusterversion.Version) {
	for _, e := range clusterversion.All {
		if e.Version >= clusterversion.Oldest {
			all = append(all, e.Version)
		}
	}
	return append(all, clusterversion.ForTests)
}()

// futureValue begins the value of a put that counts as a command of clusterversion.ForTests.
const futureValue = "future "

// commandVersion is node.Config.CommandVersion.
func commandVersion(c shard.Command) clusterversion.Version {
	if c.Kind == shard.KindPut && bytes.HasPrefix(c.Value, []byte(futureValue)) {
		return clusterversion.ForTests
	}
	return c.ClusterVersion()
}

// storeMinimum returns the cluster version in the format file on the node's disk.
func (n *Node) storeMinimum() clusterversion.Version {
	const formatOfVersion0 = 3
	format := formatOfVersion0 + clusterversion.V1
	if text, err := n.disk.read("store/KILORAFT"); err == nil { // an empty store has none
		if _, err := fmt.Sscanf(string(text), "kiloraft store, format %d", &format); err != nil {
			n.fail("reading the format file", err)
		}
	}
	return format - formatOfVersion0
}

// replaceBinary stops the node, and gives it another binary for its next start. It returns false, and changes
// no binary, if that one would refuse the store.
func (n *Node) replaceBinary(binary clusterversion.Version) bool {
	n.crashIfUp(true, 50*time.Millisecond)
	if binary < n.storeMinimum() {
		return false
	}
	n.event("gets the binary of version %d", binary)
	n.binary = binary
	return true
}

// stop is node.Config.Stop. Only a node that is older than the cluster may be refused, or one on an image.
func (n *Node) stop(reason error) {
	var tooOld *clusterversion.TooOldError
	switch {
	case n.cluster.founders > 0 && errors.Is(reason, catalog.ErrRemoved):
		n.endRefused(reason)
	case errors.As(reason, &tooOld), n.fromImage && (errors.As(reason, new(*clusterversion.OldStoreError)) || errors.Is(reason, node.ErrOutdatedStore)):
		n.endRefused(reason)
	default:
		n.fail("the cluster refuses the store", reason)
	}
}

// endRefused ends the process of a node that the cluster has rightly refused. That takes a moment.
func (n *Node) endRefused(reason error) {
	n.event("is refused: %v", reason)
	n.env.after(50*time.Millisecond, "refused", func() {
		n.refusal = reason
		n.Crash(true, 50*time.Millisecond)
	})
}

// initialBinaries returns the binaries of a run with the fault UpgradeNodes: one of the older ones for
// all nodes.
func initialBinaries(l *Loop) []clusterversion.Version {
	return []clusterversion.Version{binaries[l.rand.IntN(len(binaries)-1)]}
}

// upgradeNodes is an operator in a hurry. Mostly it upgrades some nodes at once, and tries to finalize. Sometimes it takes a
// node back, whatever the finalization has come to.
func (n *Nemesis) upgradeNodes() bool {
	l, c := n.cluster.loop, n.cluster
	switch dice := l.rand.IntN(8); {
	case n.upgradeEnds:
		return false
	case dice < 3:
		n.finalize(n.randomNode())
	case dice < 5:
		n.restartWith(n.randomNode(), binaries[l.rand.IntN(len(binaries))])
	default:
		binary := binaries[1+l.rand.IntN(len(binaries)-1)]
		for _, node := range c.nodes {
			if node.binary < binary && l.rand.IntN(4) > 0 {
				n.restartWith(node, binary)
			}
		}
	}
	return true
}

// finalize asks a node to finalize the upgrade.
func (n *Nemesis) finalize(at *Node) {
	if at.Serving() {
		at.node.Finalize(node.FinalizeOptions{}, func(f node.Finalization, err error) { n.event("finalization at %s: %+v, %v", at.Name, f, err) })
	}
}

func (n *Nemesis) restartWith(node *Node, binary clusterversion.Version) {
	if node.Up() && node != n.corruptNode {
		node.replaceBinary(binary)
		n.restartAfter(node, n.cluster.loop.between(time.Millisecond, 200*time.Millisecond))
	}
}

// settleUpgrade ends the random upgrades, and gives a newer binary to the nodes that the cluster refuses.
func (n *Nemesis) settleUpgrade() {
	n.upgradeEnds = true
	if n.stopped {
		return
	}
	needed := n.cluster.checker.versions.minimum
	for _, node := range n.cluster.nodes {
		if node.binary < needed && node != n.corruptNode {
			node.replaceBinary(max(needed, node.storeMinimum()))
			n.restartAfter(node, n.cluster.loop.between(time.Millisecond, 200*time.Millisecond))
		}
	}
}

// endUpgrade gives all nodes the newest binary. A finalization may be under way, or a request for one.
func (n *Nemesis) endUpgrade() {
	for _, node := range n.cluster.nodes {
		if node.binary != clusterversion.ForTests && !node.staysDown {
			node.replaceBinary(clusterversion.ForTests)
		}
	}
}

// whyNotFinalized returns what a finalization that has begun is still missing, or "". It waits for good for
// a member that is lost.
func (n *Nemesis) whyNotFinalized() string {
	want := n.cluster.checker.versions.record
	waitsForGood := len(n.lostNodes) > 0 || n.injected[LeaveNodeDown] > 0
	if want.Active < want.Minimum && !waitsForGood {
		return fmt.Sprintf("cluster version %d is not active", want.Minimum)
	}
	for node := range n.cluster.servingNodes {
		if has := node.node.ClusterVersions(); has.Minimum != want.Minimum || has.Active != want.Active {
			return fmt.Sprintf("%s has the cluster versions %+v, and the record %+v", node.Name, has, want)
		}
	}
	return ""
}
