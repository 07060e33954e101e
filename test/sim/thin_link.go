package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/raftgroup/transport/transporttest"
)

// thinLink bounds the bandwidth with which one node receives the frames of the transport, from all peers together.
type thinLink struct {
	bytesPerSecond int
	busyUntil      time.Duration
}

// networkQueueMax is how long a frame waits in the buffers of a full link, which even an urgent one cannot overtake.
const networkQueueMax = 50 * time.Millisecond

// narrow bounds the bandwidth with which a node receives, until Heal.
func (n *Network) narrow(name string, bytesPerSecond int) {
	if n.thinLinks == nil {
		n.thinLinks = make(map[string]*thinLink)
	}
	n.thinLinks[name] = &thinLink{bytesPerSecond: bytesPerSecond}
}

// enqueue returns the time until a frame has passed the link.
func (l *thinLink) enqueue(d transporttest.Delivery, now time.Duration) time.Duration {
	l.busyUntil = max(l.busyUntil, now) + time.Duration(d.Bytes)*time.Second/time.Duration(l.bytesPerSecond)
	if d.Urgent {
		return min(l.busyUntil-now, networkQueueMax)
	}
	return l.busyUntil - now
}
