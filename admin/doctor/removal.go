package doctor

// A decommission is rejected while a pin needs the node, or no other node can take its replicas. So the advice to
// remove a node begins with the steps that make that possible.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// pinStepsMax is the number of pins for which the advice to remove a node has a step.
const pinStepsMax = 3

// holdsUpQuorum reports whether a node has a replica of a shard that has lost quorum.
func (s *clusterState) holdsUpQuorum(id uint64) bool {
	return slices.ContainsFunc(s.now.GetShardInfos(), func(sh *pb.ShardInfo) bool {
		return sh.GetLeaderNode() == 0 && hasReplicaOn(sh, id) && !s.hasQuorum(sh)
	})
}

// beforeRemovalText returns "first …, and then " if an unreachable node cannot be decommissioned yet, or else "".
func (s *clusterState) beforeRemovalText(id uint64) string {
	var steps []string
	hasReplica := func(sh *pb.ShardInfo) bool { return hasReplicaOn(sh, id) }
	if len(s.hosts()) < s.replicas() && slices.ContainsFunc(s.now.GetShardInfos(), hasReplica) &&
		s.advice() == &startAdvice { // a member is rebuilt, or its removal lets shards shrink
		steps = append(steps, "add a node ("+s.advice().addNodes+")")
	}
	needing := 0
	for _, info := range s.pins {
		pin := pins.FromProto(info.Pin)
		if !s.pinNeeds(pin, info, id) {
			continue
		}
		if needing++; needing <= pinStepsMax {
			steps = append(steps, s.releaseText(pin, id))
		}
	}
	if needing > pinStepsMax {
		steps = append(steps, fmt.Sprintf("change %s (see `kiloraft placement pins`)",
			words.Plural(needing-pinStepsMax, "more pin")))
	}
	if len(steps) == 0 {
		return ""
	}
	return "first " + strings.Join(steps, ", ") + ", and then "
}

// pinNeeds reports whether a pin names a node, or has a locality in which no other node can take its replicas.
func (s *clusterState) pinNeeds(pin *pins.Pin, info *pb.PinInfo, id uint64) bool {
	if pin.Names(shard.NodeID(id)) {
		return true
	}
	inside := slices.DeleteFunc(s.hosts(), func(n *pb.NodeInfo) bool { return !slices.Contains(info.Nodes, n.GetId()) })
	return slices.Contains(info.Nodes, id) && len(inside) < placement.PinnedFactor(pin, s.replicas(), len(info.Nodes)-1)
}

// releaseText returns the step after which a pin no longer needs a node.
func (s *clusterState) releaseText(pin *pins.Pin, id uint64) string {
	if !pin.Names(shard.NodeID(id)) {
		return "start another node in locality " + string(pin.Locality)
	}
	if moved := s.pinWithout(pin, s.unusableNodes()); moved != nil {
		return fmt.Sprintf("change the pin that names it with `%s`", moved.Command())
	}
	return fmt.Sprintf("give the pin that names it a new node or remove that pin with `%s`", pin.UnpinCommand())
}

// hosts returns the nodes that can take replicas, those with the fewest first.
func (s *clusterState) hosts() []*pb.NodeInfo {
	hosts := slices.DeleteFunc(slices.Clone(s.now.GetNodeInfos()), func(n *pb.NodeInfo) bool {
		return !n.GetLive() || n.GetState() != shard.Serving.String()
	})
	slices.SortStableFunc(hosts, func(a, b *pb.NodeInfo) int { return cmp.Compare(a.GetShards(), b.GetShards()) })
	return hosts
}

// unusableNodes returns the nodes that are unreachable or are being decommissioned.
func (s *clusterState) unusableNodes() (nodes []*pb.NodeInfo) {
	for _, n := range s.now.GetNodeInfos() {
		if !n.GetLive() || n.GetState() == shard.Decommissioning.String() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// pinWithout returns a pin like the given one that names none of some nodes, and that the cluster would accept. It
// returns nil if the pin names none of them already, or there is no such pin.
//
// A pin is often what keeps keys in a region. So a substitute is as near as possible to the node that it replaces, and
// never outside that node's region, which is the first tier of its locality.
func (s *clusterState) pinWithout(pin *pins.Pin, lost []*pb.NodeInfo) *pins.Pin {
	moved := *pin
	for _, n := range lost {
		id := shard.NodeID(n.GetId())
		if slices.Contains(moved.Nodes, id) {
			moved.Nodes = slices.DeleteFunc(slices.Clone(moved.Nodes), func(other shard.NodeID) bool { return other == id })
			if substitute := s.substituteFor(n, moved.Nodes); substitute != 0 {
				moved.Nodes = append(moved.Nodes, substitute)
			}
		}
		if moved.Leader == id {
			moved.Leader = 0
		}
	}
	moved.Nodes = slices.Sorted(slices.Values(moved.Nodes))
	tooFew := pin.Locality == "" && len(moved.Nodes) < min(len(pin.Nodes), s.replicas())
	if tooFew || moved.Equal(pin) || moved.Check() != nil || s.pinRefusal(&moved) != "" {
		return nil
	}
	return &moved
}

// substituteFor returns the host in a node's region that shares most tiers with it and is not taken, or 0.
func (s *clusterState) substituteFor(lost *pb.NodeInfo, taken []shard.NodeID) shard.NodeID {
	locality := shard.Locality(lost.GetLocality())
	for tiers := locality.Tiers(); ; tiers = tiers[:len(tiers)-1] {
		area := shard.Locality(strings.Join(tiers, ","))
		for _, n := range s.hosts() {
			id := shard.NodeID(n.GetId())
			if !slices.Contains(taken, id) && (area == "" || meta.InLocality(shard.Locality(n.GetLocality()), area)) {
				return id
			}
		}
		if len(tiers) <= 1 {
			return 0
		}
	}
}

// pinRefusal returns why the cluster would refuse a pin, or "".
func (s *clusterState) pinRefusal(pin *pins.Pin) string {
	var view placement.View
	for _, n := range s.now.GetNodeInfos() {
		node := placement.Node{ID: shard.NodeID(n.GetId()), Live: n.GetLive(), Dead: n.GetDead(),
			Locality: shard.Locality(n.GetLocality())}
		if n.GetState() == shard.Decommissioning.String() {
			node.State = shard.Decommissioning
		}
		view.Nodes = append(view.Nodes, node)
	}
	return placement.NewPlan(view, placement.Limits{}.WithReplicas(s.replicas())).PinRefusal(pin)
}
