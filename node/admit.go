package node

import (
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
)

// newNodeStartTime is about how long a node takes from its admission to its first report. A slower one waits for placement's
// next regular poll.
const newNodeStartTime = 100 * time.Millisecond

// Admit gives an identity to a node that joins the cluster. It first checks that the address leads to
// that node, which token proves. Otherwise the cluster would have a node that none can reach. It
// returns a NotReadyError if the address does not lead there, or not yet, and a DeniedError if the node's
// binary is too old for the cluster, or if the cluster has a roster without the address.
func (n *Node) Admit(address string, token uint64, done func(join.Membership, error)) {
	n.members.Read(func(before catalog.Roster, err error) {
		if err == nil {
			err = n.members.checkListed(before, address) // before it is dialled: anybody may have named it
		}
		if err != nil {
			done(join.Membership{}, err)
			return
		}
		allocate := func(said join.Introduction, done func(shard.NodeID, error)) {
			process := catalog.Member{Token: token, Address: address, EtcdDigest: said.InitialCluster.Etcd.Digest}
			n.members.admit(before, process, done)
		}
		n.admitProcess(address, token, allocate, done)
	})
}

// idAllocator gets the ID for a node that is admitted.
type idAllocator func(said join.Introduction, done func(shard.NodeID, error))

func (n *Node) admitProcess(address string, token uint64, allocate idAllocator, done func(join.Membership, error)) {
	n.cfg.Peers.Introduce(address, join.IntroduceTimeout, func(said join.Introduction, err error) {
		switch {
		case err != nil:
			done(join.Membership{}, &shard.NotReadyError{Reason: fmt.Sprintf("node %d cannot reach the new node at %s, which is its --advertise: %v", n.cfg.Identity.Node, address, err)})
		case !said.Cluster.IsZero() || said.Token != token:
			done(join.Membership{}, &shard.NotReadyError{Reason: fmt.Sprintf("at %s, which is the --advertise of the new node, node %d reaches another process", address, n.cfg.Identity.Node)})
		default:
			n.admitBinary(said, allocate, done)
		}
	})
}

// admitBinary allocates an ID for a node if its binary is new enough.
func (n *Node) admitBinary(said join.Introduction, allocate idAllocator, done func(join.Membership, error)) {
	n.clusterVersion(func(cluster clusterversion.State, err error) {
		if err != nil {
			done(join.Membership{}, err)
			return
		}
		if err := cluster.CheckBinary(said.Newest); err != nil {
			done(join.Membership{}, denied(err))
			return
		}
		allocate(said, func(id shard.NodeID, err error) {
			if err != nil {
				done(join.Membership{}, err)
				return
			}
			n.after(newNodeStartTime, n.driver.PollNow) // a young cluster has single replicas until placement has seen its nodes
			done(join.Membership{Cluster: n.cfg.Identity.Cluster, Node: id, Nodes: n.addresses.All(),
				Minimum: cluster.Minimum, Active: cluster.Active, Founding: n.founding.Err() != nil}, nil)
		})
	})
}
