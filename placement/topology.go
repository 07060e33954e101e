package placement

import (
	"math"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/shard"
)

// SiteRoundTrip is the round-trip time below which two nodes are in one site. The zones of a region form one.
const SiteRoundTrip = 5 * time.Millisecond

// Topology is where the nodes are.
type Topology struct {
	Nodes  []Node       // in order of ID, without removed ones
	Oracle shard.NodeID // leads the meta shard
	// RoundTrip returns the time of the fastest recent probe between two nodes; 0: not known.
	RoundTrip func(a, b shard.NodeID) time.Duration
}

func (t *Topology) selectNodes(wanted func(*Node) bool) (ids []shard.NodeID) {
	for i := range t.Nodes {
		if wanted(&t.Nodes[i]) {
			ids = append(ids, t.Nodes[i].ID)
		}
	}
	return ids
}

func (t *Topology) live() []shard.NodeID { return t.selectNodes(func(n *Node) bool { return n.Live }) }

func (t *Topology) inLocality(listed shard.Locality) []shard.NodeID {
	return t.selectNodes(func(n *Node) bool { return meta.InLocality(n.Locality, listed) })
}

func (t *Topology) allLiveIn(ids []shard.NodeID) bool {
	return !slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Live && !slices.Contains(ids, n.ID) })
}

// mayLead reports whether one of some nodes keeps its leaders.
func (t *Topology) mayLead(ids []shard.NodeID) bool {
	return slices.ContainsFunc(t.Nodes, func(n Node) bool {
		return n.Live && n.State == shard.Serving && n.Slow == 0 && slices.Contains(ids, n.ID)
	})
}

// reliable reports whether long round trips mean distance. A node without idle CPU answers late, too. Mistaking that
// for distance would give one node all leaders when it can least afford them.
func (t *Topology) reliable() bool {
	live := t.live()
	for i, a := range live {
		if slices.ContainsFunc(live[:i], func(b shard.NodeID) bool { return t.RoundTrip(a, b) == 0 }) {
			return false
		}
	}
	return !slices.ContainsFunc(t.Nodes, func(n Node) bool { return n.Live && n.Processors.Bottleneck() })
}

// site returns some nodes, and all that short round trips connect with them, in order.
func (t *Topology) site(first ...shard.NodeID) []shard.NodeID {
	site := slices.Clone(first)
	rest := t.selectNodes(func(n *Node) bool { return !slices.Contains(first, n.ID) })
	for i := 0; i < len(site); i++ {
		rest = slices.DeleteFunc(rest, func(id shard.NodeID) bool {
			d := t.RoundTrip(site[i], id)
			near := d > 0 && d < SiteRoundTrip
			if near {
				site = append(site, id)
			}
			return near
		})
	}
	slices.Sort(site)
	return site
}

// updatedSite returns today's nodes of a stored site. A node leaves it only if it is removed, or is reliably far from
// the site's first live node.
func (t *Topology) updatedSite(stored []shard.NodeID) []shard.NodeID {
	reliable, hasLive := t.reliable(), false
	return t.site(t.selectNodes(func(n *Node) bool {
		if !slices.Contains(stored, n.ID) || (reliable && hasLive && n.Live) {
			return false
		}
		hasLive = hasLive || n.Live
		return true
	})...)
}

// nearestSite returns the site that may lead and is nearest to a majority, or nil if that is not known. The oracle's
// site is preferred, unless another is clearly nearer.
func (t *Topology) nearestSite() (nearest []shard.NodeID) {
	if !t.reliable() {
		return nil
	}
	var seen, oracles []shard.NodeID
	least := time.Duration(math.MaxInt64)
	for _, id := range t.live() {
		if slices.Contains(seen, id) {
			continue
		}
		site := t.site(id)
		seen = append(seen, site...)
		if !t.mayLead(site) {
			continue
		}
		if slices.Contains(site, t.Oracle) {
			oracles = site
		}
		if d := t.majorityRoundTrip(site); d < least {
			nearest, least = site, d
		}
	}
	if oracles != nil && !t.isNearer(nearest, oracles) {
		return oracles
	}
	return nearest
}

// isNearer reports whether site a is a third nearer to a majority than site b, and by more than zones are apart.
func (t *Topology) isNearer(a, b []shard.NodeID) bool {
	near, far := t.majorityRoundTrip(a), t.majorityRoundTrip(b)
	return far-near >= max(far/3, SiteRoundTrip)
}

// majorityRoundTrip returns the time in which the first live node of a site hears from a majority of the nodes. The
// site must have a live node.
func (t *Topology) majorityRoundTrip(site []shard.NodeID) time.Duration {
	live := t.live()
	source := live[slices.IndexFunc(live, func(id shard.NodeID) bool { return slices.Contains(site, id) })]
	times := make([]time.Duration, len(live))
	for i, id := range live {
		if id != source {
			times[i] = t.RoundTrip(source, id)
		}
	}
	slices.Sort(times)
	members := len(t.selectNodes(func(n *Node) bool { return !n.Dead }))
	return times[min(members/2, len(times)-1)]
}
