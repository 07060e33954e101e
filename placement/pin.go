package placement

import (
	"cmp"
	"slices"

	"github.com/kiloraft/kiloraft/placement/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// A pin keeps the shards of a prefix on chosen nodes (package pins). It has no say in how many voters a shard has, or
// when one is replaced. It only changes how well a node fits a shard, which all rules ask when they choose among nodes.
// Without a pin the fit is the node's distance from the other voters. With one it has three parts, and each outweighs
// those after it:
//
//  1. crowding: the node's zone or region already has as many voters as it may for the shard to survive its loss;
//  2. pull: the pin includes the node, and its disk has space. The pin's leader pulls more than the others;
//  3. the distance.
//
// So a pin that is no longer safe is followed as far as it is, and a repair takes another node if no pinned one is
// available. No automatic move lowers the fit, and followPins begins those that raise it. As with diversity, any layout
// but the best can be improved by moving a single replica, so these moves end there.
//
// A pinned node stops pulling when its disk is halfway from low to full, which lets rebalancing relieve it. It pulls a
// replica back only if that leaves it well below low (fitsStopgap).
const (
	pullWeight     = 1 << 28 // exceeds any sum of distances
	nodePull       = 2
	leaderPull     = 3
	crowdingWeight = (leaderPull + 1) * pullWeight

	// releasePressure is the Limits.StorePressure from which a node no longer pulls.
	releasePressure = 0.5
)

// pinStats is what a plan knows of a pin's nodes. Pins with the same locality and leader share it.
type pinStats struct {
	nodes  []*nodeStats // that the view has, in any state
	leader *nodeStats   // nil: any, or it is not among nodes
	pulls  []uint8      // by index of node
	// Whether balancing could find a transfer or a move among nodes, when the plan was made.
	unevenLeaders, unevenReplicas bool
	// gains caches bestGain.
	gains map[layoutKey]int
}

// layoutKey has for each of up to seven replicas all that bestGain depends on, sorted.
type layoutKey [7]int32

// pinPlace caches pins.Set.Locate in a Shard. It holds until the set or the span changes.
type pinPlace struct {
	set     *pins.Set
	version uint64
	index   int
	inside  [][]byte
}

func (p *Plan) setPins(set *pins.Set) {
	if p.pins = set; set == nil {
		return
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		n.filling = p.limits.StorePressure(n.capacity, n.available, n.storeBytes) >= releasePressure
	}
	type place struct {
		locality shard.Locality
		leader   shard.NodeID
	}
	shared := map[place]*pinStats{}
	for _, pin := range set.All() {
		stats := shared[place{pin.Locality, pin.Leader}]
		if stats == nil {
			stats = p.newPinStats(pin)
			p.compareNodes(stats)
		}
		if pin.Locality != "" {
			shared[place{pin.Locality, pin.Leader}] = stats
		}
		p.pinStats = append(p.pinStats, stats)
	}
}

// compareNodes finds out whether a pin's nodes are uneven.
func (p *Plan) compareNodes(pin *pinStats) {
	if len(pin.nodes) == 0 {
		return
	}
	busiest := slices.MaxFunc(pin.nodes, func(a, b *nodeStats) int { return cmp.Compare(a.leaderCost, b.leaderCost) })
	fullest := slices.MaxFunc(pin.nodes, func(a, b *nodeStats) int { return cmp.Compare(a.score(), b.score()) })
	for _, n := range pin.nodes {
		if n.isCandidate() {
			pin.unevenLeaders = pin.unevenLeaders || p.transferExceeds(busiest, n, leaderBaseCost, leaderTolerance/2)
			pin.unevenReplicas = pin.unevenReplicas || p.isMoveWorthwhile(fullest, n, replicaBaseCost)
		}
	}
}

func (p *Plan) newPinStats(pin *pins.Pin) *pinStats {
	stats := &pinStats{pulls: make([]uint8, len(p.nodes))}
	add := func(n *nodeStats) {
		stats.nodes, stats.pulls[n.index] = append(stats.nodes, n), nodePull
		if n.id == pin.Leader {
			stats.leader, stats.pulls[n.index] = n, leaderPull
		}
	}
	for _, id := range pin.Nodes {
		if n := p.node(id); n != nil {
			add(n)
		}
	}
	for locality, name := range p.localities.names {
		if pin.Locality == "" || !InLocality(name, pin.Locality) {
			continue
		}
		for _, n := range p.all {
			if n.locality == locality && n.state != shard.Removed {
				add(n)
			}
		}
	}
	return stats
}

// placeOf returns where the shard lies among the pins. The plan must have some.
func (p *Plan) placeOf(s *Shard) *pinPlace {
	if s.place.set != p.pins || s.place.version != s.Descriptor.Epoch.Version {
		s.place = pinPlace{set: p.pins, version: s.Descriptor.Epoch.Version}
		s.place.index, s.place.inside = p.pins.Locate(s.Descriptor.Span)
	}
	return &s.place
}

// pinOf returns the pin of all keys of a shard, or nil.
func (p *Plan) pinOf(s *Shard) *pinStats {
	if p.pins == nil {
		return nil
	}
	return p.findPin(s) // apart, so that a cluster without pins makes no call
}

func (p *Plan) findPin(s *Shard) *pinStats {
	if place := p.placeOf(s); place.index != pins.None && len(place.inside) == 0 {
		return p.pinStats[place.index]
	}
	return nil
}

// pinBoundaries returns the keys at which the shard is still to be split, because a pinned prefix begins or ends there.
func (p *Plan) pinBoundaries(s *Shard) [][]byte {
	if p.pins == nil {
		return nil
	}
	return p.placeOf(s).inside
}

// holds returns the pull of a node on a replica that it has.
func (pin *pinStats) holds(n *nodeStats) int {
	if pin == nil || n == nil || n.filling {
		return 0
	}
	return int(pin.pulls[n.index])
}

// pull returns the pull of a node on a shard.
func (p *Plan) pull(s *Shard, n *nodeStats) int {
	pull := p.pinOf(s).holds(n)
	if pull == 0 {
		return 0
	}
	if _, member := s.Descriptor.ReplicaOn(n.id); !member && !p.hasSpaceForPin(s, n) {
		return 0
	}
	return pull
}

func (p *Plan) hasSpaceForPin(s *Shard, n *nodeStats) bool {
	cost := max(s.replicaCost(), int64(min(s.Snapshot.Bytes, shardBytesMax)))
	return !n.filling && !p.isFull(n, cost) && p.fitsStopgap(n, cost)
}

// heldReplicas returns how many of a shard's replicas its pin holds where they are.
func (p *Plan) heldReplicas(s *Shard) (held int) {
	pin := p.pinOf(s)
	for _, r := range s.Descriptor.Replicas {
		if pin.holds(p.node(r.Node)) > 0 {
			held++
		}
	}
	return held
}

// fit returns how well a node suits a voter of a shard beside others. A replica on the node itself does not count.
func (p *Plan) fit(s *Shard, n *nodeStats, others []shard.Replica) int {
	distance := p.distanceFrom(n, others, n.id)
	if p.pinOf(s) == nil {
		return distance
	}
	return distance + pullWeight*p.pull(s, n) - crowdingWeight*p.crowding(n, others, n.id, p.limits.ReplicationFactor)
}

// moveGain returns by how much a move raises the fit of a shard's replicas. It is negative if the fit falls.
func (p *Plan) moveGain(s *Shard, source, target *nodeStats) int {
	if p.pinOf(s) == nil {
		return p.diversityGain(&s.Descriptor, source, target)
	}
	return p.spreadGain(&s.Descriptor, source, target) + pullWeight*(p.pull(s, target)-p.pull(s, source))
}

// spreadGain is moveGain for a pinned shard, without the pull.
func (p *Plan) spreadGain(d *shard.Descriptor, source, target *nodeStats) int {
	crowding := func(n *nodeStats) int { return p.crowding(n, d.Replicas, source.id, len(d.Replicas)) }
	return p.diversityGain(d, source, target) + crowdingWeight*(crowding(source)-crowding(target))
}

// moveTargets returns the nodes to which a replica might move without lowering the fit.
func (p *Plan) moveTargets(s *Shard) []*nodeStats {
	if pin := p.pinOf(s); pin != nil && p.heldReplicas(s) == len(s.Descriptor.Replicas) && !p.isCrowded(&s.Descriptor) {
		return pin.nodes
	}
	return p.all
}

// followPins decides and begins the moves that raise the fit of pinned shards. Those that only improve diversity count
// as rebalancing, and do not take the place of a move to the pin that has to wait.
func (p *Plan) followPins(pinned []*Shard, decided map[shard.ID]bool) (steps []Step) {
	for _, s := range pinned {
		if p.AtStepLimit() {
			break
		}
		gain, least, reason := p.bestGain(s), 0, diversityReason
		if gain > pullWeight/2 {
			least, reason = pullWeight/2, "to follow its pin as far as that is safe"
		}
		if gain == 0 || (least == 0 && !p.rebalance) || decided[s.Descriptor.ID] || !p.isMovable(s) {
			continue
		}
		if source, target := p.bestMove(s, least); target != nil {
			steps = append(steps, p.beginMove(s, Relocation{Source: source.id, Target: target.id, Reason: reason}))
			decided[s.Descriptor.ID] = true
		}
	}
	return steps
}

// bestGain returns the most that a move of a pinned shard would gain if every candidate had time and space. One answer
// serves many shards.
func (p *Plan) bestGain(s *Shard) (gain int) {
	d, pin := &s.Descriptor, p.pinOf(s)
	var key layoutKey
	for i, r := range d.Replicas {
		n := p.node(r.Node)
		if n == nil {
			return 0
		}
		if i < len(key) {
			if key[i] = int32(8*(n.locality+1) + 2*pin.holds(n)); n.isCandidate() {
				key[i]++
			}
		}
	}
	slices.Sort(key[:min(len(d.Replicas), len(key))])
	gain, cached := pin.gains[key]
	if cached && len(d.Replicas) <= len(key) {
		return gain
	}
	gain = 0
	for _, target := range p.moveTargets(s) {
		if _, member := d.ReplicaOn(target.id); member || !target.isCandidate() {
			continue
		}
		for _, r := range d.Replicas {
			source := p.node(r.Node)
			gain = max(gain, p.spreadGain(d, source, target)+pullWeight*(pin.holds(target)-pin.holds(source)))
		}
	}
	if len(d.Replicas) <= len(key) {
		if pin.gains == nil {
			pin.gains = map[layoutKey]int{}
		}
		pin.gains[key] = gain
	}
	return gain
}

// pinnedLeader returns the node that is to lead a shard, or nil. The rules that optimize leave such a shard's leader
// alone. A node that drains or is slow is none, so a pin never holds a leader there.
func (p *Plan) pinnedLeader(s *Shard) *nodeStats {
	pin := p.pinOf(s)
	if pin == nil || pin.leader == nil || !pin.leader.isCandidate() || pin.leader.slow {
		return nil
	}
	if r, member := s.Descriptor.ReplicaOn(pin.leader.id); !member || r.Role != shard.Voter {
		return nil
	}
	return pin.leader
}

// HasPinnedLeader reports whether a pin decides which of a shard's voters leads it.
func (p *Plan) HasPinnedLeader(s *Shard) bool { return p.pinnedLeader(s) != nil }

// leadersToPins decides and begins the transfers to pinned leaders.
func (p *Plan) leadersToPins(pinned []*Shard, decided map[shard.ID]bool) (steps []Step) {
	for _, s := range pinned {
		if p.AtStepLimit() {
			break
		}
		if st, ok := p.leaderToPin(s); ok {
			p.Begin(&st)
			steps = append(steps, st)
			decided[s.Descriptor.ID] = true
		}
	}
	return steps
}

func (p *Plan) leaderToPin(s *Shard) (Step, bool) {
	target, _ := p.transferTarget(s, nil)
	if target == nil || target != p.pinnedLeader(s) || target.indexing || p.postponesTransfer(p.node(s.Leader), target) {
		return Step{}, false
	}
	return p.transferLeader(s, nil)
}
