package peers

import (
	"cmp"
	"maps"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// distanceAnswers is the number of a node's answers in half a minute.
const distanceAnswers = 60

// distance is the time of the fastest probe of a node in the last half to whole minute. Load delays most answers, but
// hardly all of so many.
type distance struct {
	newer, older time.Duration // minima; 0: no answer
	answers      int           // in newer
}

func (d *distance) add(delay time.Duration) {
	if d.answers == distanceAnswers {
		*d = distance{older: d.newer}
	}
	d.newer = min(cmp.Or(d.newer, delay), delay)
	d.answers++
}

func (d *distance) roundTrip() time.Duration { return min(d.newer, cmp.Or(d.older, d.newer)) }

// distanceAnswersMin is the number of answers from which on a distance is reported. The first ones wait for a connection.
const distanceAnswersMin = 6

// RoundTrips returns the distances that are known.
func (p *Prober) RoundTrips() (known []*pb.PeerRoundTrip) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(p.peers)) {
		if d := &p.peers[id].distance; d.older > 0 || d.answers >= distanceAnswersMin {
			known = append(known, &pb.PeerRoundTrip{Node: uint64(id), Nanoseconds: uint64(d.roundTrip())})
		}
	}
	return known
}

// Nearest returns the round-trip time to the nearest node, or 0 if none is known.
func (p *Prober) Nearest() (shortest time.Duration) {
	for _, known := range p.RoundTrips() {
		d := time.Duration(known.Nanoseconds)
		shortest = min(cmp.Or(shortest, d), d)
	}
	return shortest
}

// Farthest returns the round-trip time to the farthest node.
func (p *Prober) Farthest() (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.peers { //order-free: a maximum
		longest = max(longest, peer.distance.roundTrip())
	}
	return longest
}
