package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/links"
)

// tooLarge reports whether a link of a path drops the packets of a frame.
func (n *Network) tooLarge(bytes int, source string, p links.Path, target string) bool {
	return n.linkFaults != nil && slices.ContainsFunc(n.hops(source, p, target), func(hop link) bool {
		limit := n.linkFaults[hop].packetBytesMax
		return limit > 0 && bytes > limit
	})
}

// dropIfTooLarge is tooLarge for a frame that is sent now, on a connection that source has opened.
func (n *Network) dropIfTooLarge(bytes int, source, target string) (dropped bool) {
	if n.linkFaults == nil || !n.tooLarge(bytes, source, n.path(source, target), target) {
		return false
	}
	if !slices.Contains(n.largePackets.sources, source) {
		n.largePackets = largePacketLog{append(n.largePackets.sources, source), n.loop.now}
	}
	return true
}

// largePacketLog records when the fault began to affect each node. A node chooses the path of its own connections, and
// cannot notice the fault before one of them carries a large packet.
type largePacketLog struct {
	sources []string
	addedAt time.Duration // of the last source
}

// peerFrameStuck reports whether a frame of raft's transport is too large, or behind one that is. All these are lost
// when TCP gives the connection up. Snapshots have another connection, which the next one dials again.
func (n *Network) peerFrameStuck(bytes int, source, target string, snapshot bool) bool {
	direction := link{source, target}
	f := n.peerFlows[direction]
	switch {
	case !snapshot && n.loop.now < f.stuckUntil:
	case !n.dropIfTooLarge(bytes, source, target):
		return false
	case snapshot:
		n.noteDial(source, n.cluster.nodeNamed(target).Address)
	default:
		f.stuckUntil = n.loop.now + api.UnacknowledgedMax
		n.peerFlows[direction] = f
	}
	return true
}
