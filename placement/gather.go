package placement

import (
	"math"
	"slices"
	"time"
)

// A leader on the oracle's node, that of the meta shard's leader, gets revisions without a message. And the entries of
// leaders on one node share frames and syncs. So the leaders of busy shards, those that write much, are gathered there
// while that node can afford them. A Gatherer decides when. A cluster's only shard is always led there.
//
// Only leaders move for this, no replicas. A gathered leader is exempt from balancing. When gathering ends, the usual
// balancing spreads the leaders again.
const (
	// A shard is busy from busyWrites per second on. On the oracle's node it stays so down to busyWritesMin.
	busyWrites    = 10
	busyWritesMin = 2.5

	// The bounds of what the oracle's node takes. It begins only at gatherBeginFraction of each.
	gatherBeginFraction = 0.75
	gatherCPUFraction   = 0.8      // of the CPUs that it may use
	gatherCPUsMax       = 4        // that count: beyond them a single queue may be the limit, which no report shows
	gatherShardsMax     = 256      // all of them need an election if the node is lost
	gatherBytesMax      = 32 << 20 // written per second, which it sends to every follower

	// gatherDelay is how long a reason to begin or to end must hold. It is longer than one measurement of CPUs.
	gatherDelay = 3 * time.Second
	// An end at a bound shows that the estimate may be wrong. A pause follows, which doubles if the last such end was
	// within gatherPauseMemory.
	gatherPauseMin    = time.Minute
	gatherPauseMax    = 16 * time.Minute
	gatherPauseMemory = time.Hour
)

// Gatherer decides whether busy leaders are gathered on the oracle's node. In the zero value they are not.
type Gatherer struct {
	active bool

	pending bool // there is a reason to change active
	since   time.Duration
	writes  float64 // per second, at since

	endedAt time.Duration // the last end at a bound
	pause   time.Duration
}

// Active returns the value for View.Gather.
func (g *Gatherer) Active() bool { return g.active }

// Update looks at a plan and its shards, and reports whether Active has changed.
func (g *Gatherer) Update(p *Plan, shards []*Shard, now time.Duration) (changed bool) {
	demand := p.gatherDemand(shards)
	var reason bool
	switch {
	case p.paused:
	case demand.shards == 0:
		reason = g.active
	case p.oracle.processors.Count == 0: // not known
	case g.active:
		reason = p.gatherUse(&demand) > 1
	default:
		reason = now >= g.endedAt+g.pause && p.oracle.slowSyncs == 0 && p.gatherUse(&demand) < gatherBeginFraction
	}
	// After a load has ended, CPUs are idle while its rates still decay.
	fading := !g.active && demand.writes < g.writes*gatherBeginFraction
	if !reason || !g.pending || fading {
		g.pending, g.since, g.writes = reason, now, demand.writes
	}
	if !reason || now < g.since+gatherDelay {
		return false
	}
	if g.active && demand.shards > 0 {
		if now > g.endedAt+gatherPauseMemory {
			g.pause = 0
		}
		g.endedAt, g.pause = now, min(max(2*g.pause, gatherPauseMin), gatherPauseMax)
	}
	g.active, g.pending = !g.active, false
	return true
}

// gatherDemand is what the oracle's node would serve with all busy leaders that it has a voter for.
type gatherDemand struct {
	shards        int
	writes, bytes float64 // per second
	cpus          float64
	workerBusy    float64 // the most of the leaders that are there already
}

// gatherDemand estimates that half of another node's CPU would move with all of its writes, since a follower costs
// about half as much as a leader.
func (p *Plan) gatherDemand(shards []*Shard) (demand gatherDemand) {
	if p.oracle == nil {
		return demand
	}
	led, moving := make([]float64, len(p.nodes)), make([]float64, len(p.nodes))
	for _, s := range shards {
		i := p.index(s.Leader)
		if i < 0 {
			continue
		}
		led[i] += s.RecentWrites
		if _, member := s.Descriptor.ReplicaOn(p.oracle.id); !member || !p.isBusy(s) || p.pinnedLeader(s) != nil {
			continue
		}
		demand.shards++
		demand.writes += s.RecentWrites
		demand.bytes += s.RecentBytes
		if s.Leader == p.oracle.id {
			demand.workerBusy = max(demand.workerBusy, s.WorkerBusy)
		} else {
			moving[i] += s.RecentWrites
		}
	}
	demand.cpus = p.oracle.processors.Latest
	for i := range p.nodes {
		if moving[i] > 0 {
			demand.cpus += p.nodes[i].processors.Latest / 2 * moving[i] / led[i]
		}
	}
	return demand
}

// gatherUse returns the largest fraction of a bound that a demand takes.
//
// A busy machine alone is no reason to spread leaders. If the other nodes have no idle CPU either, as when they share
// the machine, the cheapest arrangement is the fastest.
func (p *Plan) gatherUse(demand *gatherDemand) float64 {
	cpu := &p.oracle.processors
	isIdle := func(n nodeStats) bool {
		return n.id != p.oracle.id && n.mayLead() && n.processors.Idle > targetIdleMin*n.processors.Count
	}
	if cpu.Limits(demand.workerBusy) && slices.ContainsFunc(p.nodes, isIdle) {
		return math.Inf(1)
	}
	return max(demand.cpus/(gatherCPUFraction*min(cpu.Count, gatherCPUsMax)),
		float64(demand.shards)/gatherShardsMax, demand.bytes/gatherBytesMax)
}
