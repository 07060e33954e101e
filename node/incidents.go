package node

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/placement/exposure"
	"github.com/kiloraft/kiloraft/shard"
)

func (n *Node) clock() incident.Clock {
	return incident.Clock{Now: n.cfg.Env.Now, UnixNow: n.cfg.UnixNow}
}

func newIncidentLog(n *Node) *incident.Log {
	return incident.NewLog(incident.Config{
		Clock: n.clock(), Logger: n.log, Self: n.cfg.Identity.Node, CutOffAfter: cutOffAfter,
		Describe: n.describeNode, WithoutQuorum: n.shardsWithoutQuorum,
		MetaVoters: func() []shard.NodeID {
			meta, _, _ := n.Meta()
			return exposure.Voters(&meta)
		},
	})
}

// logIncidents runs on the queue of hand-overs. A node that is stopping expects to lose its peers.
func (n *Node) logIncidents(contactAt, diskStall time.Duration) {
	if n.stopping.Load() {
		return
	}
	n.incidents.MetaLeader(n.MetaLeader()) // a node without a replica of the meta shard gets no callback
	n.incidents.Observe(incident.Observation{ContactAt: contactAt, Unanswered: n.prober.Unanswered(),
		DiskStall: diskStall, Unrouted: shard.NodeID(n.partition.unserved.Load())})
}

// describeNode is incident.Config.Describe.
func (n *Node) describeNode(id shard.NodeID) string {
	address := n.addresses.Lookup(id)
	if member := n.members.roster.Load().Find(id); member != nil && address != "" {
		return describe.AddressAndName(address, member.Name)
	}
	return address
}

// shardsWithoutQuorum is incident.Config.WithoutQuorum.
func (n *Node) shardsWithoutQuorum(silent []shard.NodeID) (shards []shard.ID) {
	for _, r := range n.store.Replicas() {
		state, initialized := r.State()
		if !initialized {
			continue
		}
		voters := exposure.Voters(&state.Descriptor)
		total := len(voters)
		live := slices.DeleteFunc(voters, func(id shard.NodeID) bool { return slices.Contains(silent, id) })
		if 2*len(live) <= total {
			shards = append(shards, state.Descriptor.ID)
		}
	}
	return shards
}
