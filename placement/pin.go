package placement

import (
	"cmp"
	"slices"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// A pin keeps the shards of a prefix on chosen nodes (package pins). It changes how well a node fits a shard, which all
// rules ask when they choose among nodes. A pin by locality also excludes nodes (pin_binding.go).
//
// Without a pin the fit is the node's distance from the other voters. With one it has four parts, and each outweighs
// those after it:
//
//  1. precedence: the node pulls, and the pin has a locality or accepts a lower tolerance;
//  2. crowding: the node's zone or region already has as many voters as it may for the shard to survive its loss;
//  3. pull: the pin includes the node, and its disk has space. One node that is to lead pulls more than the others;
//  4. the distance.
//
// So a pin without precedence draws replicas as far as that is safe, and a repair takes another node if no pinned one
// is available. No automatic move lowers the fit, and followPins begins those that raise it. As with diversity, any
// layout but the best can be improved by moving a single replica, so these moves end there. With or without
// precedence, no automatic move takes a replica from a node that pulls to one that does not.
//
// A pinned node stops pulling when its disk is halfway from low to full, which lets rebalancing relieve it. It pulls a
// replica back only if that leaves it well below low (fitsStopgap).
const (
	pullWeight       = 1 << 28 // exceeds any sum of distances
	nodePull         = 2
	leaderPull       = 3
	crowdingWeight   = (leaderPull + 1) * pullWeight
	precedenceWeight = 1 << 56 // exceeds any crowding
	// forbiddenGain is the moveGain of a move that a pin does not allow.
	forbiddenGain = -2 * precedenceWeight

	// releasePressure is the Limits.StorePressure from which a node no longer pulls.
	releasePressure = 0.5
)

// pinStats is what a plan knows of a pin's nodes. Pins by locality that differ only in their prefix share it.
type pinStats struct {
	nodes      []*nodeStats // that the view has, in any state
	leaders    int          // how many of them are to lead; 0: any, or none of those is among nodes
	pulls      []uint8      // by index of node
	precedence bool
	factor     int // PinnedFactor
	// excluded is by index of node; nil: the pin does not bind.
	excluded           []bool
	excludedCandidates int
	// Whether balancing could find a transfer or a move among nodes, when the plan was made.
	unevenLeaders, unevenReplicas bool
	compared                      bool // these two are set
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

func (p *Plan) setPins(set *pins.Set, bind bool) {
	if p.pins = set; set == nil {
		return
	}
	p.pinsBind = bind
	for i := range p.nodes {
		n := &p.nodes[i]
		n.filling = p.limits.StorePressure(n.capacity, n.available, n.storeBytes) >= releasePressure
	}
	type place struct {
		locality, leaderLocality shard.Locality
		leader                   shard.NodeID
		accepts                  bool
	}
	shared := map[place]*pinStats{}
	for _, pin := range set.All() {
		key := place{pin.Locality, pin.LeaderLocality, pin.Leader, pin.AcceptLowerTolerance}
		stats := shared[key]
		if stats == nil {
			stats = p.newPinStats(pin)
			if bind {
				p.bind(stats, pin)
			}
		}
		if pin.Locality != "" {
			shared[key] = stats
		}
		p.pinStats = append(p.pinStats, stats)
	}
}

// compareNodes finds out whether a pin's nodes are uneven.
func (p *Plan) compareNodes(pin *pinStats) {
	if len(pin.nodes) == 0 || pin.compared {
		return
	}
	pin.compared = true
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
	stats := &pinStats{pulls: make([]uint8, len(p.nodes)), precedence: pin.Locality != "" || pin.AcceptLowerTolerance}
	members := 0 // a dead node counts, so that a failure lowers no replication factor
	add := func(n *nodeStats) {
		stats.nodes, stats.pulls[n.index] = append(stats.nodes, n), nodePull
		if n.id == pin.Leader ||
			(pin.LeaderLocality != "" && meta.InLocality(p.localities.names[n.locality], pin.LeaderLocality)) {
			stats.leaders++
			stats.pulls[n.index] = leaderPull
		}
		if n.state < shard.Decommissioning && !n.learner {
			members++
		}
	}
	for _, id := range pin.Nodes {
		if n := p.node(id); n != nil {
			add(n)
		}
	}
	for locality, name := range p.localities.names {
		if pin.Locality == "" || !meta.InLocality(name, pin.Locality) {
			continue
		}
		for _, n := range p.all {
			if n.locality == locality && n.state != shard.Removed {
				add(n)
			}
		}
	}
	stats.factor = PinnedFactor(pin, p.limits.ReplicationFactor, members)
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

// leads reports whether the pin wants its leaders on a node.
func (pin *pinStats) leads(n *nodeStats) bool {
	return pin != nil && n != nil && pin.pulls[n.index] == leaderPull
}

// pullBeside returns what is left of a node's pull beside others, without the replica on the node except. A shard needs
// only one voter where it is to be led. If all nodes there pulled more, they would draw its voters into one zone.
func (p *Plan) pullBeside(pin *pinStats, pull int, others []shard.Replica, except shard.NodeID) int {
	mayLead := func(r shard.Replica) bool { return r.Node != except && pin.holds(p.node(r.Node)) == leaderPull }
	if pull == leaderPull && slices.ContainsFunc(others, mayLead) {
		return nodePull
	}
	return pull
}

// weigh returns the parts of the fit that follow from a pull.
func (pin *pinStats) weigh(pull int) int {
	if pull > 0 && pin.precedence {
		return precedenceWeight + pullWeight*pull
	}
	return pullWeight * pull
}

// fit returns how well a node suits a voter of a shard beside others. A replica on the node itself does not count.
func (p *Plan) fit(s *Shard, n *nodeStats, others []shard.Replica) int {
	distance, pin := p.distanceFrom(n, others, n.id), p.pinOf(s)
	if pin == nil {
		return distance
	}
	return distance + pin.weigh(p.pullBeside(pin, p.pull(s, n), others, n.id)) -
		crowdingWeight*p.crowding(n, others, n.id, pin.factor)
}

// attachment ranks the nodes of a shard's voters for a removal, before any other criterion. One that a pin excludes is
// the lowest, and one that it holds the highest.
func (p *Plan) attachment(s *Shard, n *nodeStats) int {
	if p.isExcluded(s, n) {
		return -1
	}
	return min(p.pinOf(s).holds(n), 1)
}

// moveGain returns by how much a move raises the fit of a shard's replicas. It is negative if the fit falls.
func (p *Plan) moveGain(s *Shard, source, target *nodeStats) int {
	switch {
	case p.isExcluded(s, target):
		return forbiddenGain
	case p.pinOf(s) == nil:
		return p.diversityGain(&s.Descriptor, source, target)
	}
	return p.pinnedGain(s, source, target, p.pull(s, target))
}

// pinnedGain is moveGain for a pinned shard, and a target that has a given pull and is not excluded.
func (p *Plan) pinnedGain(s *Shard, source, target *nodeStats, pull int) int {
	d, pin := &s.Descriptor, p.pinOf(s)
	if pin.holds(source) > 0 && pull == 0 {
		return forbiddenGain
	}
	fit := func(n *nodeStats, pull int) int {
		return pin.weigh(p.pullBeside(pin, pull, d.Replicas, source.id)) -
			crowdingWeight*p.crowding(n, d.Replicas, source.id, len(d.Replicas))
	}
	return p.diversityGain(d, source, target) + fit(target, pull) - fit(source, pin.holds(source))
}

// moveTargets returns the nodes to which a replica might move without lowering the fit.
func (p *Plan) moveTargets(s *Shard) []*nodeStats {
	if pin := p.pinOf(s); pin != nil && p.heldReplicas(s) == len(s.Descriptor.Replicas) {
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
			least, reason = pullWeight/2, "to follow its pin"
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
		if _, member := d.ReplicaOn(target.id); member || !p.mayVoteIn(s, target.id) {
			continue
		}
		for _, r := range d.Replicas {
			gain = max(gain, p.pinnedGain(s, p.node(r.Node), target, pin.holds(target)))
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

// mayLeadPin reports whether a node is to lead a pin's shards now. A node that drains or is slow is not, so a pin never
// holds a leader there.
func (pin *pinStats) mayLeadPin(n *nodeStats) bool { return pin.leads(n) && n.isCandidate() && !n.slow }

// pinnedLeader returns a node that is to lead a shard, or nil. If the pin allows several, that is the present leader or
// else the first. The rules that optimize leave such a shard's leader alone.
func (p *Plan) pinnedLeader(s *Shard) (leader *nodeStats) {
	pin := p.pinOf(s)
	if pin == nil || pin.leaders == 0 {
		return nil
	}
	for _, r := range s.Descriptor.Replicas {
		if n := p.node(r.Node); r.Role == shard.Voter && pin.mayLeadPin(n) && (leader == nil || n.id == s.Leader) {
			leader = n
		}
	}
	return leader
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

// leaderToPin decides a transfer to a node that the pin wants to lead, or from one such node to another with less load.
func (p *Plan) leaderToPin(s *Shard) (Step, bool) {
	pin, source := p.pinOf(s), p.node(s.Leader)
	target, _ := p.transferTarget(s, nil)
	if !pin.mayLeadPin(target) || target.indexing || p.postponesTransfer(source, target) ||
		(pin.mayLeadPin(source) && !p.isTransferWorthwhile(source, target, s.leaderCost())) {
		return Step{}, false
	}
	return p.transferLeader(s, nil)
}
