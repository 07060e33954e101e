package node

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/linkprobe"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// distantPeers is the prober of node 1. The voters are nodes 1 to 3, and node 4 is a learner.
type distantPeers struct {
	prober
	time time.Duration
	load linkActivity
}

const nearPeer, farPeer = 200 * time.Microsecond, 40 * time.Millisecond

// run sends probes, which nodes 2 to 4 answer after some delays, and reports whether the quorum was ever distant.
func (p *distantPeers) run(probes int, perProbe linkActivity, delays ...time.Duration) (distant bool) {
	meta := &shard.Descriptor{Replicas: []shard.Replica{{Node: 1, Role: shard.Voter}, {Node: 2, Role: shard.Voter},
		{Node: 3, Role: shard.Voter}, {Node: 4, Role: shard.Learner}}}
	p.now, p.send = func() time.Duration { return p.time }, func(shard.NodeID, []byte) bool { return true }
	p.watchIdleLinks()
	for range probes {
		p.load = linkActivity{p.load.requests + perProbe.requests, p.load.bytes + perProbe.bytes}
		p.noteActivity(p.load)
		p.probe([]shard.NodeID{2, 3, 4})
		distant = distant || p.isQuorumDistant(meta)
		sentAt := p.time
		for i, delay := range delays {
			p.time = sentAt + delay
			p.receive(shard.NodeID(2+i), p.datagram(linkprobe.KindAnswer, p.number))
		}
		p.time = sentAt + placement.ProbeInterval
	}
	return distant
}

func TestOnlyADistantQuorumLetsWritesTrustTheClock(t *testing.T) {
	const minutes = 4 * distanceAnswers
	var idle linkActivity
	requests, bytes := linkActivity{requests: 1}, linkActivity{bytes: 1 << 20}
	for name, want := range map[string]struct {
		story   func(*distantPeers) bool
		distant bool
	}{
		"all are far": {distant: true, story: func(p *distantPeers) bool {
			return p.run(distantAnswersMin+1, requests, farPeer, farPeer, farPeer)
		}},
		"the first probes are slow": {story: func(p *distantPeers) bool {
			return p.run(distantAnswersMin-1, idle, farPeer, farPeer, farPeer) ||
				p.run(minutes, idle, nearPeer, nearPeer, nearPeer)
		}},
		"a voter and a learner are far": {story: func(p *distantPeers) bool {
			return p.run(minutes, idle, nearPeer, farPeer, farPeer)
		}},
		"only a learner is near": {distant: true, story: func(p *distantPeers) bool {
			return p.run(minutes, idle, farPeer, farPeer, nearPeer)
		}},
		"a voter has never answered": {story: func(p *distantPeers) bool { return p.run(minutes, idle, farPeer) }},
		"links are full": {story: func(p *distantPeers) bool {
			return p.run(2, idle, nearPeer, nearPeer, nearPeer) ||
				p.run(minutes, requests, farPeer, farPeer, farPeer) || p.run(minutes, bytes, farPeer, farPeer, farPeer)
		}},
		"the routes of an idle node get longer": {distant: true, story: func(p *distantPeers) bool {
			p.run(minutes, idle, nearPeer, nearPeer, nearPeer)
			return p.run(minutes, idle, farPeer, farPeer, farPeer)
		}},
	} {
		if got := want.story(&distantPeers{}); got != want.distant {
			t.Errorf("%s: the quorum is distant: %v", name, got)
		}
	}
}
