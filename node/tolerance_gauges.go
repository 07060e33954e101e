package node

import (
	"errors"
	"slices"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/exposure"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

const leaderlessHelp = " A shard without a leader is reported by one of its remaining voters."

// tolerance says which failures the shards that a node reports would survive now.
type tolerance struct {
	tiers       exposure.Tiers
	factor      int
	self        shard.NodeID
	unreachable []shard.NodeID
	pins        *pins.Set
	pinFactors  []int // the replication factor of each pin's shards

	nodes                           int // that may fail
	needZone, needRegion, avoidable int // shards
	underReplicated                 int // shards without a leader; replicaHealth counts the others
}

func (n *Node) newTolerance(factor int) *tolerance {
	t := &tolerance{factor: factor, self: n.cfg.Identity.Node}
	t.unreachable, _ = n.prober.UnheardSince(n.cfg.Env.Now() - reportTimeout)
	// A node that restarts without a quorum knows no locality but its own.
	nodes := []exposure.Node{{ID: t.self, Locality: n.cfg.Locality, Usable: true}}
	localities := n.paths.Localities()
	for _, id := range n.addresses.Nodes() {
		if id != t.self {
			nodes = append(nodes, exposure.Node{ID: id, Locality: localities[id], Usable: !t.isUnreachable(id)})
		}
	}
	t.tiers = exposure.NewTiers(nodes)
	t.pins = n.maintenance.pins.Load()
	for _, pin := range t.pins.All() {
		outside := func(n exposure.Node) bool { return !meta.InLocality(n.Locality, pin.Locality) }
		inside := len(slices.DeleteFunc(slices.Clone(nodes), outside))
		t.pinFactors = append(t.pinFactors, placement.PinnedFactor(pin, factor, inside))
	}
	t.nodes = spareVoters(min(factor, len(nodes)-len(t.unreachable)), factor) // the node may have no replicas
	return t
}

// factorOf returns the number of voters that a shard should have.
func (t *tolerance) factorOf(d *shard.Descriptor) int {
	if index, inside := t.pins.Locate(d.Span); index != pins.None && len(inside) == 0 {
		return t.pinFactors[index]
	}
	return t.factor
}

func (t *tolerance) isUnreachable(id shard.NodeID) bool { return slices.Contains(t.unreachable, id) }

// spareVoters returns the number of live voters that a quorum does not need.
func spareVoters(live, voters int) int { return max(0, live-voters/2-1) }

// addReplica counts the shard of a replica, if this node reports it. A shard without a quorum has no leader, so its
// first reachable voter reports it. That voter judges by the probes, so that an ordinary election changes no gauge.
func (t *tolerance) addReplica(d *shard.Descriptor, s *raftgroup.Status) {
	if s.Leading {
		t.add(d, appendAnsweringVoters(nil, d, s))
		return
	}
	if errors.Is(s.Err, raftgroup.ErrRemoved) || (s.Err == nil && s.LeaderNode != 0) {
		return
	}
	voters := exposure.Voters(d)
	live := slices.DeleteFunc(slices.Clone(voters), func(id shard.NodeID) bool {
		return t.isUnreachable(id) || (id == t.self && s.Err != nil)
	})
	t.nodes = min(t.nodes, spareVoters(len(live), len(voters)))
	if len(live) > 0 && live[0] == t.self {
		t.add(d, live)
		if len(live) < t.factorOf(d) {
			t.underReplicated++
		}
	}
}

// add counts a shard whose working voters are on the live nodes.
func (t *tolerance) add(d *shard.Descriptor, live []shard.NodeID) {
	voters := exposure.Voters(d)
	t.nodes = min(t.nodes, spareVoters(len(live), len(voters)))
	if len(t.tiers) == 0 {
		return
	}
	if t.tiers[0].Needed(live, len(voters)) != "" {
		t.needRegion++
	}
	if t.tiers[len(t.tiers)-1].Needed(live, len(voters)) != "" {
		t.needZone++
	}
	if t.tiers.Avoidable(voters, t.factor) != "" && !t.pins.AcceptsLowerTolerance(d.Span) {
		t.avoidable++
	}
}

func (t *tolerance) gauges() []Gauge {
	return []Gauge{
		{"tolerated_node_failures",
			"Number of nodes that can fail now without any shard led by this node losing quorum. Take the minimum " +
				"over all nodes for the cluster-wide value." + leaderlessHelp, float64(t.nodes)},
		{"shards_needing_one_zone",
			"Number of shards led by this node that would lose quorum if one zone failed now. The zone is the " +
				"last tier of --locality. Always 0 without localities." + leaderlessHelp, float64(t.needZone)},
		{"shards_needing_one_region",
			"Number of shards led by this node that would lose quorum if one region failed now. The region is the " +
				"first tier of --locality. Always 0 without localities." + leaderlessHelp, float64(t.needRegion)},
		{"shards_badly_spread",
			"Number of shards led by this node whose quorum depends on a single zone or region, although the " +
				"reachable nodes allow a better layout. Excludes prefixes pinned with --accept-lower-tolerance." +
				leaderlessHelp, float64(t.avoidable)},
	}
}
