package placement

import "math"

// Two numbers say what shards cost a node. The replica cost is in bytes stored, the leader cost
// in operations served per second. With one number each, no two rules can pull a replica or a
// leader in opposite directions. Both have a base cost, because thousands of empty shards
// are a load too.
const (
	// replicaBaseCost is what a replica costs besides its data.
	replicaBaseCost = 1 << 20
	// leaderBaseCost is what a leader costs besides what it serves.
	leaderBaseCost = 20
)

// Estimates are cut to these bounds, so sums of them cannot overflow.
const (
	shardBytesMax = 1 << 45
	shardLoadMax  = 1 << 40
)

// replicaCost returns what a replica of the shard costs its node, in bytes.
func (s *Shard) replicaCost() int64 { return replicaBaseCost + int64(min(s.Bytes, shardBytesMax)) }

// leaderCost returns what leading the shard costs a node, in operations per second.
func (s *Shard) leaderCost() int64 {
	served := s.Load.weighted()
	if !(served > 0) { // negative, or not a number
		return leaderBaseCost
	}
	return leaderBaseCost + int64(min(served+0.5, shardLoadMax))
}

// setWeights weights nodes by the disk space that they offer: what is free, and what their
// store takes up already. Space that other programs take up does not count. The mean weight of
// candidates is 1, and so is the weight of a node whose disk is not known.
func (p *Plan) setWeights(nodes []Node) {
	space := make([]float64, len(p.nodes))
	sum, known := 0.0, 0
	for _, v := range nodes {
		n := p.node(v.ID)
		if v.Capacity == 0 {
			continue
		}
		i := p.index(v.ID)
		space[i] = float64(min(v.Capacity, addSaturated(v.Available, v.StoreBytes)))
		if n.isCandidate() {
			sum += space[i]
			known++
		}
		n.capacity, n.available = v.Capacity, min(v.Available, v.Capacity)
		n.storeBytes = v.StoreBytes
	}
	for i := range p.nodes {
		p.nodes[i].weight = 1
		if p.nodes[i].capacity > 0 && sum > 0 {
			p.nodes[i].weight = max(space[i]*float64(known)/sum, weightMin)
		}
	}
}

// weightMin is the weight of a node whose disk offers nothing. Scores divide by weights.
const weightMin = 0.01

func addSaturated(a, b uint64) uint64 {
	if a+b < a {
		return math.MaxUint64
	}
	return a + b
}

// score returns what the node stores, relative to the space that it offers. Rebalancing makes
// scores equal.
func (n *nodeStats) score() float64 { return float64(n.replicaCost) / n.weight }

// setMeans sets the mean costs over candidates and the tolerance for scores.
func (p *Plan) setMeans(shards []*Shard) {
	if p.candidates == 0 {
		return
	}
	atHome := 0
	for i := range p.nodes {
		if n := &p.nodes[i]; n.isCandidate() {
			p.meanReplicaCost += n.replicaCost
			p.meanLeaderCost += n.leaderCost
			if !n.away {
				atHome++
			}
		}
	}
	p.meanReplicaCost /= int64(p.candidates)
	p.meanLeaderCost /= int64(atHome)
	// squares/sum is the size of a typical shard: the one in which an average byte lies.
	sum, squares := 1.0, 0.0
	for _, s := range shards {
		cost := float64(s.replicaCost())
		sum += cost
		squares += cost * cost
	}
	p.scoreTolerance = min(2.5*squares/sum, typicalShardTolerance*float64(p.meanReplicaCost))
}

// A difference between two nodes below a tolerance moves nothing. A tolerance has three parts:
//   - a part of what would move, so one move by hand does not cause another one back;
//   - a part of the mean, so wavering estimates cause no moves to and fro;
//   - the size of a typical shard, so a crowd of small shards does not move in the place of a
//     large one.
const (
	replicaTolerance      = 0.02 // of the mean
	typicalShardTolerance = 0.1  // of the mean, at most
	leaderTolerance       = 0.05 // of the mean
)

// isMoveWorthwhile reports whether moving a replica balances what two nodes store: source still
// has a clearly higher score afterwards.
func (p *Plan) isMoveWorthwhile(source, target *nodeStats, replicaCost int64) bool {
	half := max(replicaCost/4, int64(replicaTolerance/2*float64(p.meanReplicaCost)))
	return source.score()-target.score() > p.scoreTolerance &&
		float64(source.replicaCost-replicaCost-half)/source.weight > float64(target.replicaCost+replicaCost+half)/target.weight
}

// isTransferWorthwhile is isMoveWorthwhile for leadership.
func (p *Plan) isTransferWorthwhile(source, target *nodeStats, leaderCost int64) bool {
	return p.transferExceeds(source, target, leaderCost, leaderTolerance)
}

// transferExceeds is isTransferWorthwhile with another tolerance. With 0 the target may reach the source's load.
func (p *Plan) transferExceeds(source, target *nodeStats, leaderCost int64, tolerance float64) bool {
	left := source.leaderCost - target.leaderCost - 2*leaderCost
	return left >= 0 && (tolerance == 0 || left >= max(leaderCost/2, int64(tolerance*float64(p.meanLeaderCost))))
}
