package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// PinStatus says how far a pin is met.
type PinStatus struct {
	Pin *pins.Pin
	// Nodes are those that the pin names, or that are in its locality.
	Nodes []shard.NodeID
	// Shards have keys for which it is the longest prefix. Unmet of them are not where it says.
	Shards, Unmet int
	// Obstacle is what keeps one of these from getting there; "": they are on their way.
	Obstacle string
}

// PinStatuses returns the status of each pin, in order of prefix. shards are those of the plan's view.
func (p *Plan) PinStatuses(shards []*Shard) []PinStatus {
	if p.pins == nil {
		return nil
	}
	statuses := make([]PinStatus, len(p.pinStats))
	for i, pin := range p.pins.All() {
		statuses[i] = PinStatus{Pin: pin, Nodes: pin.Nodes}
		for _, n := range p.pinStats[i].nodes {
			if pin.Locality != "" {
				statuses[i].Nodes = append(statuses[i].Nodes, n.id)
			}
		}
	}
	// Only the first shard of a pin that does not move is examined for an obstacle.
	examined := make([]bool, len(statuses))
	countUnmet := func(index int, s *Shard) {
		status := &statuses[index]
		status.Shards++
		status.Unmet++
		if !examined[index] && s.Relocation == nil {
			examined[index], status.Obstacle = true, p.pinObstacle(s)
		}
	}
	for _, s := range shards {
		switch place := p.placeOf(s); {
		case len(place.inside) > 0:
			counted := map[int]bool{}
			p.pins.Parts(s.Descriptor.Span, func(index int, _ shard.Span) {
				if !counted[index] {
					counted[index] = true
					countUnmet(index, s)
				}
			})
		case place.index == pins.None:
		case p.meetsPin(s):
			statuses[place.index].Shards++
		default:
			countUnmet(place.index, s)
		}
	}
	return statuses
}

// pinFor returns the pin of a shard for which pinOf returns one.
func (p *Plan) pinFor(s *Shard) *pins.Pin { return p.pins.All()[s.place.index] }

// meetsPin reports whether a pinned shard is where its pin says, and is to stay there.
func (p *Plan) meetsPin(s *Shard) bool {
	adding := s.InFlight != nil && s.InFlight.Kind == AddLearner
	return p.isLedAsPinned(s) && s.Relocation == nil && !adding && p.isOnPin(s)
}

func (p *Plan) isLedAsPinned(s *Shard) bool {
	pin := p.pinFor(s)
	return (pin.Leader == 0 && pin.LeaderLocality == "") || p.pinOf(s).leads(p.node(s.Leader))
}

// isOnPin reports whether all replicas of a pinned shard are voters on live nodes of its pin. A pin that binds must
// also leave it enough of them.
func (p *Plan) isOnPin(s *Shard) bool {
	pin := p.pinOf(s)
	for _, r := range s.Descriptor.Replicas {
		if n := p.node(r.Node); n == nil || pin.pulls[n.index] == 0 || r.Role != shard.Voter || !n.live {
			return false
		}
	}
	return pin.excluded == nil || len(s.Descriptor.Replicas) >= p.VotersWanted(s, p.candidates)
}

// pinObstacle returns what keeps a shard from meeting its pin, or "" if that only takes time.
func (p *Plan) pinObstacle(s *Shard) string {
	d, pin := &s.Descriptor, p.pinOf(s)
	switch {
	case p.paused:
		return "placement is paused"
	case s.Leader != 0 && !p.isLive(s.Leader):
		return fmt.Sprintf("shard %d was led by node %d, which %s", d.ID, s.Leader, p.silenceText(s.Leader))
	case pin == nil: // it is about to be split
		return ""
	}
	if !p.isLedAsPinned(s) {
		if why := p.whyNotLedAsPinned(s); why != "" {
			return why
		}
	}
	if p.isOnPin(s) {
		return ""
	}
	for _, r := range voters(d) {
		if !p.isLive(r.Node) {
			return fmt.Sprintf("node %d %s", r.Node, p.silenceText(r.Node))
		}
	}
	if voterCount(d) != len(d.Replicas) {
		return ""
	}
	if need := p.voterNeed(s); p.hasSurplus(&need) || (need.missing > 0 && !p.lacksDiskSpace(s, &need)) {
		return ""
	}
	var absent string
	for _, n := range pin.nodes {
		if _, member := d.ReplicaOn(n.id); member {
			continue
		}
		why := p.whyNoPull(s, n)
		gains := func(r shard.Replica) bool { return p.moveGain(s, p.node(r.Node), n) > pullWeight/2 }
		if why == "" && slices.ContainsFunc(d.Replicas, gains) {
			return ""
		}
		absent = cmp.Or(absent, why)
	}
	for _, n := range p.nodesOf(d.Replicas) {
		if absent == "" && p.isExcluded(s, n) && p.localities.names[n.locality] == "" {
			return fmt.Sprintf("node %d has a replica and no locality; restart it with --locality, or start another "+
				"node in the pinned one", n.id)
		}
	}
	wanted := max(voterCount(d), p.VotersWanted(s, p.candidates))
	return cmp.Or(absent, p.pinRefusal(p.pinFor(s), wanted), "a move there would make a shard survive less")
}

// whyNoPull returns why a pinned node gets no replica of a shard now, or "".
func (p *Plan) whyNoPull(s *Shard, n *nodeStats) string {
	switch why := p.refusal(n.id); {
	case n.state == shard.Removed:
		return fmt.Sprintf("node %d was decommissioned", n.id)
	case why != "":
		return why
	case !n.live:
		return fmt.Sprintf("node %d %s", n.id, p.silenceText(n.id))
	case !p.hasSpaceForPin(s, n):
		return fmt.Sprintf("node %d has %s, and a pin fills a disk only to %d %% (setting placement.low_space, less "+
			"a margin)", n.id, FreeSpaceText(n.capacity, n.available), p.stopgapSpace())
	}
	return ""
}

// whyNotLedAsPinned returns why none of the nodes that a pin wants to lead can lead one of its shards, or "".
func (p *Plan) whyNotLedAsPinned(s *Shard) (first string) {
	pin := p.pinOf(s)
	for _, n := range pin.nodes {
		if !pin.leads(n) {
			continue
		}
		why := p.whyNotPinnedLeader(s, n)
		if why == "" {
			return ""
		}
		first = cmp.Or(first, why)
	}
	if id := p.pinFor(s).Leader; id != 0 {
		return cmp.Or(first, fmt.Sprintf("its leader, node %d, is not among its nodes in the cluster", id))
	}
	return cmp.Or(first, noLeaderInside(p.pinFor(s)))
}

func noLeaderInside(pin *pins.Pin) string {
	return fmt.Sprintf("none of its serving nodes has the locality %s of its leaders", pin.LeaderLocality)
}

// whyNotPinnedLeader returns why a node that a pin wants to lead cannot lead one of its shards, or "".
func (p *Plan) whyNotPinnedLeader(s *Shard, n *nodeStats) string {
	id := n.id
	_, member := s.Descriptor.ReplicaOn(id)
	switch {
	case n.live && n.state == shard.Draining:
		return fmt.Sprintf("node %d is draining, and gets no leaders", id)
	case !member || !n.isCandidate():
		if why := p.whyNoPull(s, n); why != "" || member {
			return why
		}
		if p.bestGain(s) < pullWeight/2 {
			return fmt.Sprintf("a voter on node %d would make a shard survive less", id)
		}
	case n.slow:
		return fmt.Sprintf("node %d is slow, and gets no leaders", id)
	}
	return ""
}

// PinRefusal returns why a cluster should not get a pin, or "". A node that is only absent for a while is no reason.
func (p *Plan) PinRefusal(pin *pins.Pin) string {
	hosts := 0
	for _, n := range p.all {
		if n.mayHost() {
			hosts++
		}
	}
	return p.pinRefusal(pin, min(p.newPinStats(pin).factor, hosts))
}

func (p *Plan) pinRefusal(pin *pins.Pin, voters int) string {
	for _, id := range append(slices.Clip(pin.Nodes), pin.Leader) {
		switch n := p.node(id); {
		case id == 0:
		case n == nil || n.state == shard.Removed:
			return fmt.Sprintf("node %d is not in the cluster", id)
		case !n.mayHost():
			return p.refusal(id)
		}
	}
	stats := p.newPinStats(pin)
	hosts := slices.DeleteFunc(stats.nodes, func(n *nodeStats) bool { return !n.mayHost() })
	switch {
	case len(hosts) == 0:
		return fmt.Sprintf("no serving node has the locality %s", pin.Locality)
	case pin.Leader != 0 && stats.leaders == 0:
		return fmt.Sprintf("its leader, node %d, does not have the locality %s", pin.Leader, pin.Locality)
	case pin.LeaderLocality != "" && !slices.ContainsFunc(hosts, stats.leads):
		return noLeaderInside(pin)
	case len(hosts) < voters:
		why := fmt.Sprintf("its shards have %d replicas, each on a node of its own, and the pin has only %s",
			voters, words.PlainPlural(len(hosts), "node"))
		if pin.Locality != "" && !pin.AcceptLowerTolerance && len(hosts) >= meta.ReplicationFactor {
			why += acceptText
		}
		return why
	case pin.AcceptLowerTolerance:
		return ""
	}
	for tier, allowed := range p.areaCaps(voters) {
		if p.capOn(hosts, tier, voters) > allowed {
			return p.crowdedText(hosts, tier, allowed, voters) + acceptText
		}
	}
	if !p.fitsAllCaps(hosts, voters) && p.fitsAllCaps(p.all, voters) {
		return "its shards would survive fewer outages: its nodes cannot spread them over the regions and the zones " +
			"at once, as the cluster's other nodes can" + acceptText
	}
	return ""
}

const acceptText = "; to allow that, pin it with --accept-lower-tolerance"

// crowdedText names the area in which some hosts would exceed the cap of a tier.
func (p *Plan) crowdedText(hosts []*nodeStats, tier, allowed, voters int) string {
	counts, fullest := map[string]int{}, ""
	for i, n := range hosts {
		name := p.localities.areaName(n.locality, tier)
		if counts[name]++; i == 0 || counts[name] > counts[fullest] {
			fullest = name
		}
	}
	return fmt.Sprintf("its shards would survive fewer outages: %s would have more than %d of their %d voters, "+
		"which the cluster's other nodes avoid", cmp.Or(fullest, "the nodes without a locality"), allowed, voters)
}

// explainPin returns why a shard needs a change for a pin, or "".
func (p *Plan) explainPin(s *Shard) string {
	switch {
	case len(p.pinBoundaries(s)) > 0:
		return "a pinned prefix begins or ends within it, so it is to be split there"
	case p.pinOf(s) == nil || p.meetsPin(s):
		return ""
	}
	return "does not meet the pin of " + p.pinFor(s).Subject()
}

// pinText is the line of ExplainShard about a pinned shard.
func (p *Plan) pinText(s *Shard, blocked bool) string {
	text := fmt.Sprintf("%s is pinned to %s", p.pinFor(s).Subject(), p.pinFor(s).Where())
	if p.meetsPin(s) {
		return text + "; the shard is there"
	}
	switch why := p.pinObstacle(s); {
	case why != "":
		return text + ", but " + why
	case blocked && !p.isOnPin(s):
		return text + "; it moves there when no shard lacks voters and no requested move is in progress"
	}
	return text + "; the shard is on its way"
}

// WhyPinSeparates returns which pin needs the boundary between two shards, or "".
func (p *Plan) WhyPinSeparates(pair *Pair) string {
	span := spanTogether(pair.Left, pair.Right)
	if _, inside := p.pins.Locate(span); len(inside) == 0 {
		return ""
	}
	longest := &pins.Pin{}
	p.pins.Parts(span, func(index int, _ shard.Span) {
		if pin := p.pins.All()[index]; len(pin.Prefix) > len(longest.Prefix) {
			longest = pin
		}
	})
	return fmt.Sprintf("%s is pinned, and needs shards of its own; to release it, run `%s`",
		longest.Subject(), longest.UnpinCommand())
}
