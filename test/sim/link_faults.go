package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/network/links"
)

// linkFault makes the link between two nodes bad in both directions. All traffic is on TCP. So a lost packet loses no frame: it
// is sent again after a timeout, and holds up the frames behind it.
type linkFault struct {
	lossPerMille   int           // of packets
	delay          time.Duration // of each packet
	snapshotDelay  time.Duration // of each frame of a snapshot, in addition
	downUntil      time.Duration // all packets are lost until then
	packetBytesMax int           // larger packets never arrive; 0: no limit
}

// TCP's timeout doubles with each loss in a row. No stall outlasts retransmitMax by much: keep-alives end the connection.
const retransmitMin, retransmitMax = 200 * time.Millisecond, 15 * time.Second

// setupRoundTrips is what TCP and TLS take before the first request on a new connection.
const setupRoundTrips = 2

// degrade gives the link between two nodes a fault, until Heal.
func (n *Network) degrade(a, b string, f linkFault) {
	if n.linkFaults == nil {
		n.linkFaults = make(map[link]linkFault)
	}
	n.linkFaults[link{a, b}], n.linkFaults[link{b, a}] = f, f
}

// isUniform reports whether no link has a fault or a distance.
func (n *Network) isUniform() bool { return n.linkFaults == nil && n.distances == nil }

// hops returns the links of a path.
func (n *Network) hops(source string, p links.Path, target string) []link {
	if relay := n.nodeAt(p.RelayAddress); p.Relay != 0 && relay != nil {
		return []link{{source, relay.Name}, {relay.Name, target}}
	}
	return []link{{source, target}}
}

// lag returns what distances and the faults of links add to one packet on a path, in either direction: their delay, and
// the time until a retransmission gets through. Without loss it draws no random number.
func (n *Network) lag(source string, p links.Path, target string) (delay, retransmit time.Duration) {
	for _, hop := range n.hops(source, p, target) {
		f := n.linkFaults[hop]
		delay += f.delay + n.distances[hop]
		for timeout := retransmitMin; n.loop.now+retransmit < f.downUntil; timeout *= 2 {
			retransmit += timeout
		}
		for timeout := retransmitMin; f.lossPerMille > 0 && timeout < retransmitMax; timeout *= 2 {
			if !n.loop.chance(f.lossPerMille) {
				break
			}
			retransmit += timeout
		}
	}
	return delay, retransmit
}

// packetsLag returns the lag of some packets on a path, each of which answers the one before.
func (n *Network) packetsLag(packets int, source string, p links.Path, target string) (sum time.Duration) {
	if n.isUniform() {
		return 0
	}
	for range packets {
		delay, retransmit := n.lag(source, p, target)
		sum += delay + retransmit
	}
	return sum
}

// exchangeLag is packetsLag on the path that source takes now.
func (n *Network) exchangeLag(packets int, source, target string) time.Duration {
	return n.packetsLag(packets, source, n.path(source, target), target)
}

// flow is one direction of a connection.
type flow struct {
	stalledUntil time.Duration // by a retransmission
	lastArrival  time.Duration // see keepOrder
	stuckUntil   time.Duration // see peerFrameStuck
}

// frameLag returns the lag of the next frame of a flow, on a connection that source has opened to target.
func (n *Network) frameLag(f *flow, source, target string) time.Duration {
	if n.isUniform() {
		return 0
	}
	delay, retransmit := n.lag(source, n.path(source, target), target)
	if f.stalledUntil <= n.loop.now { // otherwise the frame travels with the retransmission
		f.stalledUntil = n.loop.now + retransmit
	}
	return delay + f.stalledUntil - n.loop.now
}

// peerFrameLag is frameLag for the transport of raft. Each snapshot has a stream of its own.
func (n *Network) peerFrameLag(source, target string, snapshot bool) time.Duration {
	direction := link{source, target}
	switch {
	case n.isUniform():
		return 0
	case snapshot:
		n.slowSnapshotFrames++
		return n.exchangeLag(1, source, target) + n.linkFaults[direction].snapshotDelay
	}
	f := n.peerFlows[direction]
	lag := n.frameLag(&f, source, target)
	n.peerFlows[direction] = f
	return lag
}
