package placement

import (
	"cmp"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// examinedPerPairMax bounds the shards that are examined for one pair of nodes, and
	// examinedMax those of one decision. Unless localities or sizes forbid it, the first or
	// second shard moves.
	examinedPerPairMax = 1 << 10
	examinedMax        = 1 << 20
)

// rebalancer searches for moves that balance what nodes store.
type rebalancer struct {
	plan    *Plan
	decided map[shard.ID]bool
	// lists caches listsOn, by index of node.
	lists [][]shardList
	// exhausted has pairs of nodes between which nothing can move.
	exhausted map[[2]int]bool
	// acrossMean allows only moves from nodes above the mean score to nodes below it. Others
	// are the second choice.
	acrossMean bool
	examined   int
}

// shardList has shards with a voter on one node. Those that a pin holds there have a list of their own, which only the
// pin's nodes look at. It is sorted from the largest shard to the smallest when it is first needed.
type shardList struct {
	pin    *pinStats
	shards []*Shard
	toArea map[[2]int][]*Shard // caches shardsFor, by tier and area
}

// hasOwnMeans reports whether zones or pins may keep groups of nodes from reaching the mean score.
func (p *Plan) hasOwnMeans() bool { return p.hasLocalities() || p.pins != nil }

// rebalanceReplicas decides and begins moves from the nodes with the highest score to those with
// the lowest, as many as may be under way. Moves under way count as done. Large shards move
// first, because that takes the fewest moves.
func (p *Plan) rebalanceReplicas(healthy []*Shard, decided map[shard.ID]bool) (steps []Step) {
	b := rebalancer{plan: p, decided: decided, exhausted: map[[2]int]bool{}, acrossMean: true}
	for !p.AtStepLimit() {
		s, source, target := b.nextMove(healthy)
		if s == nil && b.acrossMean && !p.anyMoves() {
			b.acrossMean = false // localities and pins may forbid the moves across the mean
			if p.hasOwnMeans() {
				clear(b.exhausted) // other shards fit now
			}
			continue
		}
		if s == nil {
			break
		}
		steps = append(steps, p.beginMove(s, Relocation{Source: source.id, Target: target.id, Reason: "to balance what nodes store"}))
		decided[s.Descriptor.ID] = true
	}
	p.examined += b.examined
	return steps
}

// anyMoves reports whether an automatic move is under way.
func (p *Plan) anyMoves() bool {
	return slices.ContainsFunc(p.nodes, func(n nodeStats) bool { return n.moves > 0 })
}

// nextMove returns the move from the node with the highest possible score to the one with the
// lowest possible. s is nil if there is none.
func (b *rebalancer) nextMove(healthy []*Shard) (s *Shard, source, target *nodeStats) {
	p := b.plan
	mean := float64(p.meanReplicaCost)
	order := p.candidatesByScore()
	for i := len(order) - 1; i > 0; i-- {
		source := &p.nodes[order[i]]
		if b.acrossMean && source.score() <= mean {
			break
		}
		if source.moves >= p.limits.MovesMax {
			continue
		}
		for _, k := range order[:i] {
			target := &p.nodes[k]
			worthwhile := p.isMoveWorthwhile(source, target, replicaBaseCost)
			if (!worthwhile && !p.hasLocalities()) || (b.acrossMean && target.score() >= mean) {
				break // the nodes that follow have higher scores
			}
			if !worthwhile || !p.spaceAllowsMove(source, target, replicaBaseCost) {
				continue // a small or full disk in one zone must not hide the nodes of others
			}
			pair := [2]int{order[i], k}
			if target.moves >= p.limits.MovesMax || target.learners >= p.limits.LearnersMax || b.exhausted[pair] {
				continue
			}
			lists := b.listsOn(healthy, source)
			for l := range lists {
				if list := &lists[l]; list.pin == nil || list.pin.holds(target) > 0 {
					if s := b.pickShard(list, source, target); s != nil {
						return s, source, target
					}
				}
			}
			b.exhausted[pair] = true
		}
	}
	return nil, nil, nil
}

// candidatesByScore returns the indexes of the candidates, from the lowest score to the highest.
func (p *Plan) candidatesByScore() []int {
	order := make([]int, 0, len(p.nodes))
	for i := range p.nodes {
		if p.nodes[i].isCandidate() {
			order = append(order, i)
		}
	}
	slices.SortFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(p.nodes[a].score(), p.nodes[b].score()), cmp.Compare(a, b))
	})
	return order
}

// pickShard returns the shard to move from source to target: the largest that fits both the
// source's surplus and the target's deficit, within the tolerance. A shard that source does not
// lead is preferred if it has at least half that size, since then no leader has to move. If none
// fits, pickShard returns the smallest larger one that is worth a move, or nil.
func (b *rebalancer) pickShard(list *shardList, source, target *nodeStats) *Shard {
	p := b.plan
	shards := b.shardsFor(list, source, target)
	surplus := source.replicaCost - int64(float64(p.meanReplicaCost)*source.weight)
	deficit := int64(float64(p.meanReplicaCost)*target.weight) - target.replicaCost
	fits := min(surplus, deficit)
	fits += min(fits, int64(p.scoreTolerance))
	if !b.acrossMean && p.hasOwnMeans() { // what fits makes the two nodes equal
		fits = int64((source.score() - target.score()) / (1/source.weight + 1/target.weight))
	}
	var led, tooLarge *Shard
	// Start with the smallest shard that is too large: it is the fallback.
	first, _ := slices.BinarySearchFunc(shards, fits, func(s *Shard, fits int64) int { return cmp.Compare(fits, s.replicaCost()) })
	for i := max(first-1, 0); i < len(shards) && i < first+examinedPerPairMax && b.examined < examinedMax; i++ {
		s := shards[i]
		b.examined++
		d, cost := &s.Descriptor, s.replicaCost()
		if _, member := d.ReplicaOn(target.id); member || b.decided[d.ID] || !p.isMoveWorthwhile(source, target, cost) ||
			!p.spaceAllowsMove(source, target, cost) || !p.keepsSpread(s, source, target) {
			continue
		}
		switch {
		case cost > fits:
			tooLarge = s
		case led != nil && cost < led.replicaCost()/2:
			return led
		case s.Leader != source.id:
			return s
		case led == nil:
			led = s
		}
	}
	if led == nil {
		return tooLarge
	}
	return led
}

// shardsFor returns those of a list that keep their diversity in the locality of target. The others must not use up
// the bounds on what is examined, or they would hide the same moves from every decision. The list is narrowed tier by
// tier, so one pass rules out all nodes of a zone.
func (b *rebalancer) shardsFor(list *shardList, source, target *nodeStats) []*Shard {
	p := b.plan
	if list.toArea == nil {
		slices.SortFunc(list.shards, func(a, b *Shard) int {
			return cmp.Or(cmp.Compare(b.replicaCost(), a.replicaCost()), cmp.Compare(b.Descriptor.ID, a.Descriptor.ID))
		})
		list.toArea = map[[2]int][]*Shard{}
	}
	shards := list.shards
	for tier, areas := range p.localities.areas {
		if areas[source.locality] == areas[target.locality] {
			continue
		}
		key := [2]int{tier, areas[target.locality]}
		allowed, cached := list.toArea[key]
		if !cached {
			for _, s := range shards {
				if !p.losesDiversity(&s.Descriptor, source, target, tier) {
					allowed = append(allowed, s)
				}
			}
			list.toArea[key] = allowed
		}
		shards = allowed
	}
	return shards
}

// listsOn returns the shards with a voter on a node that may move. The first list has those that no pin holds there.
func (b *rebalancer) listsOn(healthy []*Shard, node *nodeStats) []shardList {
	p := b.plan
	if b.lists != nil {
		return b.lists[node.index]
	}
	b.lists = make([][]shardList, len(p.nodes))
	for i := range b.lists {
		b.lists[i] = []shardList{{}}
	}
	for _, s := range healthy {
		pin := p.pinOf(s)
		if b.decided[s.Descriptor.ID] || !p.isMovable(s) {
			continue
		}
		for _, r := range s.Descriptor.Replicas {
			// The leader's replica cannot move without a transfer.
			n := p.node(r.Node)
			onlyLeader := pin.holds(n) == leaderPull && pin.leaders == 1
			if n != nil && (r.Node != s.Leader || !p.postpones(n)) && !onlyLeader {
				b.add(s, pin, n)
			}
		}
	}
	return b.lists[node.index]
}

func (b *rebalancer) add(s *Shard, pin *pinStats, n *nodeStats) {
	lists, i := &b.lists[n.index], 0
	if pin.holds(n) > 0 {
		if i = slices.IndexFunc(*lists, func(l shardList) bool { return l.pin == pin }); i < 0 {
			i, *lists = len(*lists), append(*lists, shardList{pin: pin})
		}
	}
	(*lists)[i].shards = append((*lists)[i].shards, s)
}

// isMovable reports whether a replica of the shard may move automatically: all members are voters
// that respond, so the move will not have to wait for any of them.
func (p *Plan) isMovable(s *Shard) bool {
	d := &s.Descriptor
	return voterCount(d) == len(d.Replicas) && !slices.ContainsFunc(d.Replicas, func(r shard.Replica) bool { return !p.responds(s, r) })
}

// acceptsMove reports whether a move of the shard's replica to a node may begin now.
func (p *Plan) acceptsMove(n *nodeStats, d *shard.Descriptor) bool {
	if !n.isCandidate() || n.moves >= p.limits.MovesMax || n.learners >= p.limits.LearnersMax {
		return false
	}
	_, member := d.ReplicaOn(n.id)
	return !member
}

// beginMove begins the first step of an automatic relocation.
func (p *Plan) beginMove(s *Shard, r Relocation) Step {
	r.Automatic = true
	st := p.addLearner(s, r.Target)
	st.Relocation = &r
	p.Begin(&st)
	return st
}
