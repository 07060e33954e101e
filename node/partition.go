package node

// A node can reach the meta shard and still not serve all keys: a path has one relay at most, and a node that leads
// other shards may be two relays away. Such a node is as silent as a dead one. Placement tells them apart, because it
// runs where the meta shard is led, and polls all nodes.
//
// Invariant: the meta shard's leader is never partitioned, so clients have a node to go to.

import (
	"slices"
	"sync/atomic"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// unheardAfter is the silence of a node after which placement is asked about it.
	unheardAfter = 2 * time.Second
	// The pause between two questions grows from partitionPauseMin to partitionPauseMax while that node is dead.
	partitionPauseMin, partitionPauseMax = 500 * time.Millisecond, 30 * time.Second
)

// partition finds a node that leads shards, and that this one reaches on no path. Its steps run on the queue of
// hand-overs.
type partition struct {
	node     *Node
	asking   bool
	askedAt  time.Duration
	since    time.Duration // all answers since then have named such a node; 0: the last one has not
	unserved atomic.Uint64 // that node, once this has lasted for cutOffAfter; else 0
}

// check is called periodically with the meta shard's leader.
func (p *partition) check(now time.Duration, leader shard.NodeID) {
	n := p.node
	unheard, lastHeardAt := n.prober.UnheardSince(now - unheardAfter)
	if len(unheard) == 0 || leader == 0 || leader == n.cfg.Identity.Node {
		p.note(now, 0)
		return
	}
	pause := max(partitionPauseMin, n.pauseForNodes())
	if p.since == 0 {
		pause = min(max(pause, (now-lastHeardAt-unheardAfter)/2), partitionPauseMax)
	}
	if p.asking || now < p.askedAt+pause {
		return
	}
	p.asking, p.askedAt = true, now
	answered := func(r *pb.NodeReportResponse, _ error) { // without an answer nothing is known against this node
		var found uint64
		for _, other := range r.GetPlacement().GetNodes() {
			if other.Live && other.Leaders > 0 && slices.Contains(unheard, shard.NodeID(other.Id)) {
				found = other.Id
			}
		}
		n.handOverQueue.Submit(func() {
			p.asking = false
			p.note(now, found)
		})
	}
	n.cfg.Peers.Report(n.addresses.Lookup(leader), ReportQuery{Placement: true}, reportTimeout, answered)
}

// note records an answer. One proves little: placement is late to find a node silent, and may be early to find it back.
func (p *partition) note(askedAt time.Duration, found uint64) {
	switch {
	case found == 0:
		p.since = 0
		p.unserved.Store(0)
	case p.since == 0:
		p.since = askedAt
	case askedAt >= p.since+cutOffAfter:
		p.unserved.Store(found)
	}
}

// Partitioned reports whether this node has no path to another one that leads shards.
func (n *Node) Partitioned() bool { return n.partition.unserved.Load() != 0 }
