package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// A shard loses voters without a replacement in two cases: the replication factor was lowered, or an operator has
// decommissioned a node with Node.Shrink.
//
// The node may be erased as soon as no shard lists it, so by then the others must not need its vote, even if they all
// crash. A voter becomes a learner by a joint change, and a later entry removes that learner. A replica syncs with
// this entry that the end of the joint configuration is committed (raftgroup/round.go), and a majority of the
// remaining voters has done so when the entry is applied.

// addShrinking demotes those of the voters that must be replaced whose nodes let shards shrink. The last voter stays.
func (p *Plan) addShrinking(replaced []shard.Replica, n *voterNeed) {
	if n.kept+n.missing == 0 {
		return
	}
	for _, r := range replaced {
		if p.node(r.Node).shrink && !slices.Contains(n.demoted, r) {
			n.demoted = append(n.demoted, r)
		}
	}
}

// demoteSilent demotes the voters on silent nodes that let shards shrink, without waiting for replacements. Their
// votes help no majority, and they count towards its size.
func (p *Plan) demoteSilent(s *Shard, need *voterNeed) (Step, bool) {
	silent := slices.DeleteFunc(slices.Clone(need.demoted), func(r shard.Replica) bool {
		return !p.node(r.Node).shrink || p.isLive(r.Node)
	})
	if len(silent) == 0 || need.missing == 0 { // without learners to wait for, one change demotes all
		return Step{}, false
	}
	return p.changeVoters(s, nil, silent)
}

// hasSurplus reports whether a shard has voters to remove. Without Limits.Exact these are only the meta shard's fourth
// and fifth, which placement has added itself, and those for which a pinned locality has no nodes.
func (p *Plan) hasSurplus(need *voterNeed) bool {
	return need.kept > need.wanted && (p.limits.Exact || need.wanted < p.limits.ReplicationFactor ||
		(need.reduced && need.kept == MetaReplicationFactor))
}

// surplusAtOnce returns how many surplus voters one change demotes. Five voters in three zones survive the loss of any,
// and so do three, but four do not.
func (p *Plan) surplusAtOnce(need *voterNeed) int {
	if p.hasLocalities() && need.kept%2 == 1 {
		return min(2, need.kept-need.wanted)
	}
	return 1
}

// removeSurplusVoter demotes one or two voters of a shard that has more than its replication factor.
func (p *Plan) removeSurplusVoter(s *Shard, need *voterNeed) (Step, bool) {
	if !p.hasSurplus(need) || p.whySurplusStays(s, need) != "" {
		return Step{}, false
	}
	stay := voters(&s.Descriptor)
	var surplus []shard.Replica
	for range p.surplusAtOnce(need) {
		least := slices.MinFunc(stay, func(a, b shard.Replica) int {
			return p.compareUse(s, stay, p.node(a.Node), p.node(b.Node))
		})
		surplus = append(surplus, least)
		stay = slices.DeleteFunc(stay, func(r shard.Replica) bool { return r == least })
	}
	return p.changeVoters(s, nil, surplus)
}

// whySurplusStays returns why no surplus voter is removed now, or "". While a voter is silent or lags, the shard
// may need every other one. A drained node may stop at any time: five voters can do without two, and three cannot.
func (p *Plan) whySurplusStays(s *Shard, need *voterNeed) string {
	if p.paused {
		return "placement is paused"
	}
	drained := 0
	for _, r := range voters(&s.Descriptor) {
		if !p.isLive(r.Node) {
			return p.blockedText(r)
		}
		if p.node(r.Node).state == shard.Draining {
			drained++
		}
		switch {
		case drained > minority(need.wanted):
			return fmt.Sprintf("waiting for the voter on node %d, which is draining", r.Node)
		case r.Node != s.Leader && !s.caughtUp(r.ID):
			return fmt.Sprintf("waiting until the voter on node %d has caught up", r.Node)
		}
	}
	return ""
}

// compareUse orders the nodes of a shard's voters, the one that it can best spare first: that which fits
// worst, then one that does not lead, then the fullest.
func (p *Plan) compareUse(s *Shard, all []shard.Replica, a, b *nodeStats) int {
	leads := func(n *nodeStats) int {
		if n.id == s.Leader {
			return 1
		}
		return 0
	}
	keeps := func(n *nodeStats) float64 { return float64(n.replicaCost-n.demotedCost) / n.weight }
	return cmp.Or(cmp.Compare(p.attachment(s, a), p.attachment(s, b)), cmp.Compare(p.fit(s, a, all), p.fit(s, b, all)),
		cmp.Compare(leads(a), leads(b)), cmp.Compare(keeps(b), keeps(a)))
}

func (p *Plan) explainSurplus(s *Shard, need *voterNeed) string {
	reason, doing := "setting placement.replicas", "removing one at a time"
	if need.reduced {
		reason = reducedReason
	}
	if need.wanted < p.limits.ReplicationFactor {
		reason = "its pinned locality has no more nodes"
	}
	if p.surplusAtOnce(need) > 1 {
		doing = "removing two at a time"
	}
	doing = cmp.Or(p.whySurplusStays(s, need), doing)
	return fmt.Sprintf("has %d voters and needs %d (%s): %s", need.kept, need.wanted, reason, doing)
}

// reducedReason explains voterNeed.reduced.
const reducedReason = "five voters would have a majority in one locality, because the others have too few nodes"
