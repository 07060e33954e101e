package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/node"
)

// reconnectDelayMin and reconnectDelayMax bound the transport's first backoff after it has lost a connection.
const reconnectDelayMin, reconnectDelayMax = 50 * time.Millisecond, 150 * time.Millisecond

// refuse tells source that its attempt to connect to target has failed.
func refuse(source, target *Node) {
	if source.Serving() {
		source.node.Host().PeerRefused(target.ID)
	}
}

// refuseAfterCrash lets the other nodes find out that a crashed node refuses connections. See nodeCrashed for silence.
func (n *Network) refuseAfterCrash(crashed *Node, silence time.Duration) {
	for other := range n.cluster.servingNodes {
		if other == crashed {
			continue
		}
		delay := n.loop.between(0, silence) + n.loop.between(reconnectDelayMin, reconnectDelayMax)
		other.env.after(delay, "refusal", func() {
			if !crashed.Up() {
				refuse(other, crashed)
			}
		})
	}
}

// refuseFalsely makes a running node look dead to the sender of a lost frame, as a firewall does that rejects packets.
func (n *Network) refuseFalsely(sourceName, targetName string) {
	source, target := n.cluster.nodeNamed(sourceName), n.cluster.nodeNamed(targetName)
	if n.rejects && source.Serving() {
		source.env.after(0, "refusal", func() { refuse(source, target) })
	}
}

// varyElectionTimeouts gives each node a timeout of its own, from a tenth of the duration of support to twice as much.
func (c *Cluster) varyElectionTimeouts() {
	for _, n := range c.nodes {
		n.electionTimeout = c.raft.SupportDuration * []time.Duration{1, 2, 5, 5, 10, 20}[c.loop.rand.IntN(6)] / 10
	}
}

func (n *Node) raftConfig() node.RaftConfig {
	cfg := n.cluster.raft
	if n.electionTimeout != 0 {
		cfg.ElectionTimeout = n.electionTimeout
	}
	return cfg
}
