package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// initialSplitsMax bounds the shards that a decision creates for a new cluster. Each of them elects a
	// leader, and the next wave begins when nearly all have one.
	initialSplitsMax = 2048
	// leaderlessMax is the part of the shards that may be without a leader then. On a busy machine some always
	// are.
	leaderlessMax = 0.05
	// leaderSpreadMax is by how much the load of leaders may differ between nodes, as a part of the mean.
	leaderSpreadMax = 0.2
)

// initialSplits decides the next splits towards the shards that a new cluster was asked for
// (Shard.InitialKeys). Each shard is split at about the same number of keys, so leaders stay as evenly
// spread as they are.
//
// They begin once the shards are replicated, and replicas and leaders are spread over the nodes. A child gets
// the places of its replicas and of its leader from the split. Before that it would need a snapshot for each
// replica, and a transfer. begun are the steps of this decision: a shard has one step at a time.
func (p *Plan) initialSplits(shards []*Shard, begun []Step) (steps []Step) {
	if !slices.ContainsFunc(shards, hasInitialKeys) || p.awaitingNodes || p.awaitingInitialNodes && p.candidates < p.limits.ReplicationFactor {
		return nil
	}
	leadersMove := false
	busy := make(map[shard.ID]bool, len(begun))
	for i := range begun {
		if begun[i].Relocation != nil {
			return nil // replicas are still being spread
		}
		busy[begun[i].Shard] = true
		leadersMove = leadersMove || begun[i].Kind == TransferLeader
	}
	var ready []*Shard
	for _, s := range shards {
		leadersMove = leadersMove || s.InFlight != nil && s.InFlight.Kind == TransferLeader
		need := p.voterNeed(s)
		switch {
		case !need.none() || s.Relocation != nil:
			return nil
		case hasInitialKeys(s) && !busy[s.Descriptor.ID] && p.eligible(s) && !s.Descriptor.IsJoint() && voterCount(&s.Descriptor) == len(s.Descriptor.Replicas):
			ready = append(ready, s)
		}
	}
	// With a load that cannot be balanced leaders are never spread evenly, but then they do not move either.
	if leadersMove && !p.leadersSpread() {
		return nil
	}
	for _, s := range ready {
		if p.AtStepLimit() {
			break
		}
		keys := min(len(s.InitialKeys), shard.SplitKeysMax, max(initialSplitsMax/len(ready), 1))
		st := s.splitStep(s.InitialKeys[len(s.InitialKeys)-keys:], SplitInitially)
		p.Begin(&st)
		steps = append(steps, st)
	}
	return steps
}

func hasInitialKeys(s *Shard) bool { return len(s.InitialKeys) > 0 }

// waveUnderWay reports whether a new cluster waits for splits, or for their children to elect leaders. The next wave waits for that, and
// so does rebalancing: the nodes only seem uneven, because some have finished their elections. A transfer could move a parent, and with
// it all its later children, which would have to be moved back one by one.
func (p *Plan) waveUnderWay(shards []*Shard) bool {
	if !slices.ContainsFunc(shards, hasInitialKeys) {
		return false
	}
	leaderless := 0
	for _, s := range shards {
		if s.InFlight != nil && s.InFlight.Kind == Split {
			return true
		}
		if !p.isLive(s.Leader) {
			leaderless++
		}
	}
	return float64(leaderless) > leaderlessMax*float64(len(shards))
}

// leadersSpread reports whether the nodes with replicas have about the same load of leaders.
func (p *Plan) leadersSpread() bool {
	least, most := int64(-1), int64(0)
	for i := range p.nodes {
		if n := &p.nodes[i]; n.mayLead() && n.replicas > 0 {
			most = max(most, n.leaderCost)
			if least < 0 || n.leaderCost < least {
				least = n.leaderCost
			}
		}
	}
	return most-least <= leaderBaseCost+int64(leaderSpreadMax*float64(p.meanLeaderCost))
}
