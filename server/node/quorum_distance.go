package node

// With kv.trust_clocks=distant-writes, a node trusts its clock only if the meta shard's quorum is distant. A wrong
// "distant" takes a risk that the operator has not accepted, and a wrong "near" costs a round trip. So a peer counts as
// near unless many probes say otherwise.
//
// A link that is full for a minute delays all probes of that minute. So a peer that was near once stays near, until
// this node measures it again while it is idle.

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/retry"
	"github.com/kiloraft/kiloraft/internal/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// distantAnswersMin is the number of answers without which no peer counts as distant. They take five seconds.
	distantAnswersMin = 10
	// idleBytesMax is the traffic with other nodes between two probes up to which a node may be idle.
	idleBytesMax = 64 << 10
)

// unloadedDistance is the round trip to a peer without the queues of a full link.
type unloadedDistance struct {
	fastest     time.Duration
	answers     int // up to distantAnswersMin
	idleAnswers int // in a row, up to distantAnswersMin
}

// add notes an answer. recent is the fastest one of the last half minute or more, including this one.
func (d *unloadedDistance) add(recent time.Duration, idle bool) {
	if d.idleAnswers = min(d.idleAnswers+1, distantAnswersMin); !idle {
		d.idleAnswers = 0
	}
	if d.answers == 0 || recent < d.fastest || d.idleAnswers == distantAnswersMin {
		d.fastest = recent
	}
	d.answers = min(d.answers+1, distantAnswersMin)
}

func (d *unloadedDistance) isLong() bool {
	return d.answers == distantAnswersMin && retry.IsLong(d.fastest)
}

// linkActivity has counters that stand nearly still on an idle node.
type linkActivity struct{ requests, bytes uint64 }

func (n *Node) linkActivity() linkActivity {
	s := n.cfg.Transport.Stats()
	return linkActivity{n.requestsSeen(), s.BytesSent + s.BytesReceived + s.SnapshotBytesSent + s.SnapshotBytesRead}
}

// noteActivity is called before each probe.
func (p *prober) noteActivity(now linkActivity) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = now.requests == p.activity.requests && now.bytes-p.activity.bytes <= idleBytesMax
	p.activity = now
}

// isQuorumDistant reports whether each quorum of a shard has a distant peer.
func (p *prober) isQuorumDistant(d *shard.Descriptor) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(d.Replicas) > 0 && !rollcall.IsQuorum(d, func(node shard.NodeID) bool {
		peer := p.peers[node]
		return peer == nil || !peer.unloaded.isLong()
	})
}
