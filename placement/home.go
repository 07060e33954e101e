package placement

import (
	"time"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/shard"
)

// A write takes one round trip to its leader, one to the oracle, and one to a majority. The second one is free if the
// leader is near the meta shard's leader. So all leaders go to one group of nodes, the home.
//
// If the home were wherever the meta shard is led, each election would move all leaders. So it is stored, and another
// group replaces it only after one of these has held without a pause:
//
//	homeVacantTime  no node of the home may lead
//	homeReturnTime  a locality that the LeaderPolicy prefers has a node that may lead
//	homeNearerTime  another site is a third nearer to a majority
//
// A new LeaderPolicy applies at once. Its localities go before all sites.
const (
	homeVacantTime = 5 * time.Second
	homeReturnTime = time.Minute
	homeNearerTime = 10 * time.Minute
)

// HomeChooser decides where the home is. It remembers how long there has been a reason to replace it.
type HomeChooser struct {
	reason homeReason
	since  time.Duration
}

// homeReason is why a home is to be replaced. The zero value stands for none.
type homeReason struct {
	after time.Duration // how long it has to hold
	rank  int           // of the better home
}

// Choose returns the home that follows the stored one.
func (c *HomeChooser) Choose(stored meta.Home, policy meta.LeaderPolicy, t *Topology, now time.Duration) meta.Home {
	if policy == meta.LeadersAny {
		return meta.Home{}
	}
	listed := policy.Localities()
	best := t.bestHome(policy, listed)
	if stored.Policy != policy || stored.Rank > len(listed) {
		*c = HomeChooser{}
		if best.Rank == len(listed) && (best.Nodes == nil || t.allLiveIn(best.Nodes)) {
			return meta.Home{} // a cluster with one site stores nothing
		}
		return best
	}
	current := stored
	if stored.Rank < len(listed) {
		current.Nodes = t.inLocality(listed[stored.Rank])
	} else {
		current.Nodes = t.updatedSite(stored.Nodes)
	}
	var reason homeReason
	switch {
	case best.Nodes == nil:
	case !t.mayLead(current.Nodes):
		reason = homeReason{after: homeVacantTime}
	case best.Rank < current.Rank:
		reason = homeReason{after: homeReturnTime, rank: best.Rank}
	case current.Rank == len(listed) && t.isNearer(best.Nodes, current.Nodes):
		reason = homeReason{after: homeNearerTime}
	}
	if reason != c.reason {
		c.reason, c.since = reason, now
	}
	if reason.after > 0 && now >= c.since+reason.after {
		return best
	}
	return current
}

// bestHome returns the home that a cluster without one gets. It has no nodes if that cannot be decided now.
func (t *Topology) bestHome(policy meta.LeaderPolicy, listed []shard.Locality) meta.Home {
	for rank, locality := range listed {
		if nodes := t.inLocality(locality); t.mayLead(nodes) {
			return meta.Home{Nodes: nodes, Policy: policy, Rank: rank}
		}
	}
	return meta.Home{Nodes: t.nearestSite(), Policy: policy, Rank: len(listed)}
}
