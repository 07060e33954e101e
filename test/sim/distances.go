package sim

import (
	"math/rand/v2"
	"time"
)

// placeNodes gives each pair of nodes its distance. Clients are near all nodes.
func (r *run) placeNodes() {
	if r.cfg.RoundTrip == nil {
		return
	}
	nodes, net := r.cluster.nodes, r.cluster.net
	net.distances = make(map[link]time.Duration)
	for b := range nodes {
		for a := range b {
			d := r.cfg.RoundTrip(a, b)
			r.trace.Event(r.loop.Now(), "sim", "a round trip between %s and %s takes %v", nodes[a].Name, nodes[b].Name, d)
			net.distances[link{nodes[a].Name, nodes[b].Name}] = d / 2
			net.distances[link{nodes[b].Name, nodes[a].Name}] = d / 2
		}
	}
}

// RandomRoundTrips returns a Config.RoundTrip with a third of the pairs near each other. Its numbers are not the
// loop's, so the seed keeps its faults and its workload.
func RandomRoundTrips(seed uint64) func(a, b int) time.Duration {
	source := rand.New(rand.NewPCG(seed, 0))
	longest := []time.Duration{20 * time.Millisecond, 40 * time.Millisecond, 80 * time.Millisecond}[source.IntN(3)]
	return func(int, int) time.Duration {
		if source.IntN(3) == 0 {
			return 0
		}
		return longest/2 + time.Duration(source.Int64N(int64(longest/2)))
	}
}

// keepOrder returns the delay of a frame of the transport, such that it does not overtake the one before it on a long
// link. There raft would take a round trip to mend what TCP never does. The fault DelayFrames still reorders.
func (n *Network) keepOrder(l link, delay time.Duration) time.Duration {
	if n.distances[l] == 0 || n.faults.DelayMax > 0 {
		return delay
	}
	f := n.peerFlows[l]
	f.lastArrival = max(f.lastArrival+1, n.loop.now+delay)
	n.peerFlows[l] = f
	return f.lastArrival - n.loop.now
}
