package raftgroup

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// A replica that was removed while its node was away may never get a notice: its leader has
// forgotten it, and as a learner it sends nothing that a member would answer. So a replica that
// has heard of no leader for long asks the nodes, one after the other, whether it was removed. A
// replica that has stopped does so too. And so does one that stays frozen, whoever leads it: a
// majority of its shard may be orphans (merge.go).
//
// It asks the nodes of the members that it knows first, because they learn of a removal first.
// Then it asks all other nodes, because every one of those members may have left the shard too.
// With each pass over all nodes the interval doubles, so a shard without a majority costs next to
// nothing.
const (
	inquiryAfterTimeouts       = 2  // election timeouts without a leader before the first inquiry
	inquiryIntervalTimeoutsMax = 32 // the longest interval between two inquiries
)

// inquiry is when to ask which node next. Times are the group's clock.
type inquiry struct {
	lastLeader uint64 // when this replica last heard a leader, or led
	nextAt     uint64
	interval   uint64
	nextNode   int // index in nodesToAsk
}

// heardLeader notes messages that only a leader of the current term sends.
func (r *removal) heardLeader(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		if m.GetTerm() >= r.g.raft.term.Load() && !r.frozen {
			r.inquiry = inquiry{lastLeader: r.g.clock}
		}
	}
}

// inquire is called with every tick, and asks the next node if it is time.
func (r *removal) inquire() {
	g, q := r.g, &r.inquiry
	timeout := uint64(g.host.cfg.ElectionTicks)
	if frozen := g.isFrozen(); frozen != r.frozen {
		r.frozen, *q = frozen, inquiry{lastLeader: g.clock}
	}
	if g.clock-q.lastLeader < inquiryAfterTimeouts*timeout || g.clock < q.nextAt {
		return
	}
	if _, leads := g.raft.leads(); leads && g.stopped == nil && !r.frozen {
		*q = inquiry{lastLeader: g.clock}
		return
	}
	nodes := g.nodesToAsk()
	if q.nextNode >= len(nodes) {
		q.nextNode, q.interval = 0, min(2*q.interval, inquiryIntervalTimeoutsMax*timeout)
	}
	q.interval = max(q.interval, timeout)
	q.nextAt = g.clock + q.interval
	if len(nodes) == 0 {
		return
	}
	g.host.stats.removalInquiries.Add(1)
	r.ask(nodes[q.nextNode])
	q.nextNode++
}

// ask asks a node whether the replica was removed. It is safe for concurrent use.
func (r *removal) ask(node shard.NodeID) {
	g := r.g
	g.host.transport.Send(node, removalBytesMax, func(frame []byte) []byte {
		return appendRemovalInquiry(frame, g.shard, g.replica)
	})
}

// nodesToAsk returns the nodes of the known replicas, then the others that the host knows. It is safe for
// concurrent use.
func (g *Group) nodesToAsk() []shard.NodeID {
	var nodes []shard.NodeID
	add := func(n shard.NodeID) {
		if n != g.host.cfg.Node && n != 0 && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	for _, r := range *g.replicas.nodes.Load() {
		add(r.node)
	}
	for _, n := range g.host.cfg.Nodes() {
		add(n)
	}
	return nodes
}
