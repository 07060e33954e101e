package peers

import (
	"cmp"
	"maps"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

const (
	// distanceAnswers is the number of a node's answers in half a minute.
	distanceAnswers = 60
	// idleDistanceAnswers is that of half an hour.
	idleDistanceAnswers = 60 * distanceAnswers
	// loadDelayMax is more than a saturated CPU adds to the fastest probe of a minute.
	loadDelayMax = 10 * time.Millisecond
)

// distance has the times of a node's fastest probes. Load delays most answers by much, and may delay all by a little.
type distance struct {
	recent fastest // of the last half to whole minute
	idle   fastest // of the last half to whole hour
}

func (d *distance) add(delay time.Duration) {
	d.recent.add(delay, distanceAnswers)
	d.idle.add(delay, idleDistanceAnswers)
}

func (d *distance) roundTrip() time.Duration { return d.recent.delay() }

// withoutLoad returns the round trip without what busy machines add. Nodes that are 2 ms apart may need 6 ms for every
// probe of a minute, and must not count as distant then: the rules for long round trips take more CPU.
func (d *distance) withoutLoad() time.Duration {
	if d.recent.delay() < d.idle.delay()+loadDelayMax {
		return d.idle.delay()
	}
	return d.recent.delay()
}

// fastest is the least delay in the current period and the one before it.
type fastest struct {
	newer, older time.Duration // 0: no answer
	answers      int           // in newer
}

// add notes an answer. A period has a given number of them.
func (f *fastest) add(delay time.Duration, period int) {
	if f.answers == period {
		*f = fastest{older: f.newer}
	}
	f.newer = min(cmp.Or(f.newer, delay), delay)
	f.answers++
}

func (f *fastest) delay() time.Duration { return min(f.newer, cmp.Or(f.older, f.newer)) }

// distanceAnswersMin is the number of answers from which on a distance is reported. The first ones wait for a connection.
const distanceAnswersMin = 6

// RoundTrips returns the distances that are known.
func (p *Prober) RoundTrips() (known []*pb.PeerRoundTrip) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(p.peers)) {
		if d := &p.peers[id].distance; d.recent.older > 0 || d.recent.answers >= distanceAnswersMin {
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

// Farthest returns the round-trip time to the farthest node, without what busy machines add.
func (p *Prober) Farthest() (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.peers { //order-free: a maximum
		longest = max(longest, peer.distance.withoutLoad())
	}
	return longest
}
