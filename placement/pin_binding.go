package placement

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// From cluster version 16 on, a pin by locality binds (View.PinsBind).
//
// Invariant: a shard gets no new replica on a node that a binding pin excludes for any of its keys.
//
// A replica reaches a node only as a learner that its leader adds. Splits, merges and recoveries keep the nodes that a
// shard has. So the invariant is enforced in one place, by the leader, whoever has asked it (node/pins.go).
// The rules of this package only avoid asking in vain: they treat an excluded node as one that the cluster lacks.
//
// A replica may be outside all the same, because it is older than the pin, or its node has restarted with another
// locality. A learner is then removed at once, and never promoted. A voter stays until a node inside has replaced it.
//
// A shard that is still to be split at the end of a prefix is bound by the pins of all its keys. If these leave no node
// for a repair, the shard needs no voters that it could get, so it is split first.

// BindingPin returns the pin that keeps new replicas of a span off a node, or nil.
func BindingPin(set *pins.Set, span shard.Span, id shard.NodeID, locality shard.Locality) (excluding *pins.Pin) {
	set.Parts(span, func(index int, _ shard.Span) {
		if pin := set.All()[index]; excluding == nil && excludes(set, pin, id, locality) {
			excluding = set.Binding(pin)
		}
	})
	return excluding
}

// IsBound reports whether a pin by locality applies to some key of a span.
func IsBound(set *pins.Set, span shard.Span) bool { return BindingPin(set, span, 0, "") != nil }

// excludes reports whether the keys of a pin get no replica on a node. A node that the pin names is never excluded.
func excludes(set *pins.Set, pin *pins.Pin, id shard.NodeID, locality shard.Locality) bool {
	binding := set.Binding(pin)
	return binding != nil && !slices.Contains(pin.Nodes, id) && !meta.InLocality(locality, binding.Locality)
}

// ExclusionText returns why a pin of BindingPin keeps replicas off a node.
func ExclusionText(pin *pins.Pin, id shard.NodeID, locality shard.Locality) string {
	has := "has no locality"
	if locality != "" {
		has = "is in " + string(locality)
	}
	return fmt.Sprintf("%s is pinned to locality %s, and node %d %s", pin.Subject(), pin.Locality, id, has)
}

// PinnedFactor returns the replication factor of a pin's shards, given that of other shards and the number of nodes in
// its locality. Only an operator can lower it, and not below three: nodes that restart without their locality must not
// cost a shard its fault tolerance.
func PinnedFactor(pin *pins.Pin, factor, nodes int) int {
	if pin.Locality == "" || !pin.AcceptLowerTolerance {
		return factor
	}
	return min(factor, max(nodes, meta.ReplicationFactor))
}

// bind records which nodes a pin excludes.
func (p *Plan) bind(stats *pinStats, pin *pins.Pin) {
	if p.pins.Binding(pin) == nil {
		return
	}
	stats.excluded = make([]bool, len(p.nodes))
	for _, n := range p.all {
		stats.excluded[n.index] = excludes(p.pins, pin, n.id, p.localities.names[n.locality])
		if stats.excluded[n.index] && n.isCandidate() {
			stats.excludedCandidates++
		}
	}
}

// isExcluded reports whether a binding pin keeps new replicas of a shard off a node.
func (p *Plan) isExcluded(s *Shard, n *nodeStats) bool {
	if !p.pinsBind || n == nil {
		return false
	}
	if pin := p.findPin(s); pin != nil {
		return pin.excluded != nil && pin.excluded[n.index]
	}
	return len(p.pinBoundaries(s)) > 0 && p.whyExcluded(s, n) != ""
}

// whyExcluded is isExcluded with the reason; "": the node is not excluded.
func (p *Plan) whyExcluded(s *Shard, n *nodeStats) string {
	if !p.pinsBind || n == nil {
		return ""
	}
	locality := p.localities.names[n.locality]
	if pin := BindingPin(p.pins, s.Descriptor.Span, n.id, locality); pin != nil {
		return ExclusionText(pin, n.id, locality)
	}
	return ""
}

// Excludes reports whether a binding pin keeps new replicas of a shard off a node.
func (p *Plan) Excludes(s *Shard, id shard.NodeID) bool { return p.isExcluded(s, p.node(id)) }

// mayVoteIn reports whether a node may be given a vote in a shard.
func (p *Plan) mayVoteIn(s *Shard, id shard.NodeID) bool {
	return p.isCandidate(id) && !p.Excludes(s, id)
}

// candidatesFor returns the number of nodes for which mayVoteIn holds.
func (p *Plan) candidatesFor(s *Shard) (count int) {
	if !p.pinsBind {
		return p.candidates
	}
	if pin := p.findPin(s); pin != nil {
		return p.candidates - pin.excludedCandidates
	}
	if len(p.pinBoundaries(s)) == 0 {
		return p.candidates
	}
	for _, n := range p.all {
		if p.mayVoteIn(s, n.id) {
			count++
		}
	}
	return count
}

// removeExcludedLearner ends a copy to a node outside the shard's locality, also while placement is paused.
func (p *Plan) removeExcludedLearner(s *Shard) (Step, bool) {
	for _, r := range s.Descriptor.Replicas {
		if r.Role == shard.Learner && p.Excludes(s, r.Node) {
			return p.removeLearner(s, r), true
		}
	}
	return Step{}, false
}

// whyNoNodeInside returns which pin leaves a shard no node for another voter, or "".
func (p *Plan) whyNoNodeInside(s *Shard) string {
	if !p.pinsBind {
		return ""
	}
	pin := BindingPin(p.pins, s.Descriptor.Span, 0, "")
	if pin == nil {
		return ""
	}
	return fmt.Sprintf("%s is pinned to locality %s, where no other node can take a replica; start another node there",
		pin.Subject(), pin.Locality)
}

// WhyPinKeepsVoter returns why a shard's voter cannot leave a node that is being decommissioned, if a binding pin is
// the reason. Otherwise it returns "".
func (p *Plan) WhyPinKeepsVoter(s *Shard, id shard.NodeID) string {
	r, member := s.Descriptor.ReplicaOn(id)
	if !member || !isVoter(r) || p.pinOf(s) == nil || slices.Contains(p.voterNeed(s).demoted, r) {
		return ""
	}
	return p.whyNoNodeInside(s)
}
