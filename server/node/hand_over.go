package node

import (
	"context"
	"errors"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/replica"
)

const (
	// transfersMax bounds the transfers of one round. Each stops a shard's writes for an election
	// on request, which takes a few syncs.
	transfersMax = 256
	// handOverPause is the pause after a round in which nothing moved.
	handOverPause = 100 * time.Millisecond
	// successorPause is the pause between two looks at whether the successors lead, and
	// successorTimeout ends them: a successor may be stopping itself.
	successorPause   = 5 * time.Millisecond
	successorTimeout = 500 * time.Millisecond
	// handOverReportTimeout is the time in which a node must answer to get leaders, besides the round trips of a
	// new connection.
	handOverReportTimeout = 500 * time.Millisecond
	// slowNodeLeaders is more than any node leads.
	slowNodeLeaders = 1 << 32
	// farNodeLeaders is more than any node leads, and less than slowNodeLeaders.
	farNodeLeaders = 1 << 30
)

// handOver moves the leaders off a node that is about to stop, so that no shard waits for an
// election timeout:
//
//	until the node leads nothing, or timeout:
//		tell all nodes; those that answer and are not stopping themselves may get leaders
//		transfer up to transfersMax shards to caught-up voters there, and wait for all transfers
//
// At the end it waits until the successors are known here, so that this node can name them to its
// clients. The meta shard is last, because every write needs its leader. It does not wait for
// shards that cannot move. A stopping node gets no leaders, so nodes that stop at the same time do not pass
// them to and fro. All steps run on the node's handOverQueue.
type handOver struct {
	*Node
	done  func(remaining int)
	over  bool
	stuck bool // the last round moved nothing
	moved []*replica.Replica
	// failed has the targets that did not take over, by the replica that still leads. The others get
	// their turns first.
	failed map[*replica.Replica][]shard.ReplicaID
}

// HandOver transfers this node's leaders to other nodes. The node serves all the time. done is
// called once, with the number of shards that it still leads: when nothing is left to transfer, or
// after timeout.
func (n *Node) HandOver(timeout time.Duration, done func(remaining int)) {
	n.stopping.Store(true)
	n.handOverLeaders(timeout, done)
}

// handOverLeaders is HandOver for a node that may go on afterwards.
func (n *Node) handOverLeaders(timeout time.Duration, done func(remaining int)) {
	n.driver.NodeStops(n.cfg.Identity.Node)
	h := &handOver{Node: n, done: done, failed: make(map[*replica.Replica][]shard.ReplicaID)}
	n.cfg.Env.AfterFunc(timeout, n.handOverQueue, h.finish)
	n.handOverQueue.Submit(h.round)
}

func (h *handOver) finish() {
	if !h.over {
		h.over = true
		h.done(len(h.led()))
	}
}

// led returns the replicas that lead, also those that do not serve yet.
func (h *handOver) led() (leaders []*replica.Replica) {
	for _, r := range h.store.Replicas() {
		if l := r.Leadership(); l.Leader != 0 && l.Leader == r.Self() {
			leaders = append(leaders, r)
		}
	}
	return leaders
}

func (h *handOver) round() {
	switch {
	case h.over:
	case len(h.led()) == 0:
		h.awaitSuccessors()
	default:
		h.findTargets(func(leaders map[shard.NodeID]uint64, late bool) {
			h.handOverQueue.Submit(func() { h.transferAll(leaders, late) })
		})
	}
}

// awaitSuccessors finishes when every shard that was transferred has a leader, or after
// successorTimeout.
func (h *handOver) awaitSuccessors() {
	h.cfg.Env.AfterFunc(successorTimeout+h.roundTrip.Times(2), h.handOverQueue, h.finish)
	h.lookForSuccessors()
}

func (h *handOver) lookForSuccessors() {
	for _, r := range h.moved {
		if !h.over && r.Leadership().Leader == 0 {
			h.cfg.Env.AfterFunc(successorPause, h.handOverQueue, h.lookForSuccessors)
			return
		}
	}
	h.finish()
}

// findTargets asks the other nodes who can take leaders. done gets them with the number of shards
// that each leads. Slow nodes count as leading the most, then those of other sites.
// late: a node did not answer in time, and may the next time.
func (h *handOver) findTargets(done func(leaders map[shard.NodeID]uint64, late bool)) {
	leaders, late := make(map[shard.NodeID]uint64), false
	slowPeers := [][]*pb.SlowPeer{h.prober.slowPeers()}
	query, timeout := ReportQuery{Stopping: h.cfg.Identity.Node}, within(handOverReportTimeout+h.roundTrip.Times(4))
	h.askForReports(h.others(), query, timeout, func(id shard.NodeID, r *pb.NodeReportResponse, err error) {
		if err == nil && !r.Stopping {
			leaders[id] = r.Node.Leaders
			slowPeers = append(slowPeers, r.SlowPeers)
		}
		late = late || errors.Is(err, context.DeadlineExceeded)
	}, func() {
		avoidSlowNodes(leaders, slowPeers)
		avoidOtherSites(leaders, h.prober.roundTrips())
		done(leaders, late)
	})
}

// avoidSlowNodes makes those the last choice that more than half of the others find slow, as in package
// placement. slowPeers has one list from this node, and one from each that may get leaders.
func avoidSlowNodes(leaders map[shard.NodeID]uint64, slowPeers [][]*pb.SlowPeer) {
	for id := range leaders { //order-free: each is judged alone
		votes := 0
		for _, list := range slowPeers {
			if slices.ContainsFunc(list, func(p *pb.SlowPeer) bool { return p.Node == uint64(id) }) {
				votes++
			}
		}
		if 2*votes > len(slowPeers)-1 { // the node has no say itself
			leaders[id] += slowNodeLeaders
		}
	}
}

// avoidOtherSites makes near nodes the first choice, so that leaders stay at home if another node is there.
func avoidOtherSites(leaders map[shard.NodeID]uint64, roundTrips []*pb.PeerRoundTrip) {
	for _, peer := range roundTrips {
		id := shard.NodeID(peer.Node)
		if _, mayLead := leaders[id]; mayLead && time.Duration(peer.Nanoseconds) >= placement.SiteRoundTrip {
			leaders[id] += farNodeLeaders
		}
	}
}

// handOverTransfer is one transfer of a round.
type handOverTransfer struct {
	replica *replica.Replica
	target  shard.ReplicaID
}

// transferAll transfers what can move now, and begins the next round at the end.
func (h *handOver) transferAll(leaders map[shard.NodeID]uint64, late bool) {
	if h.over {
		return
	}
	transfers := h.plan(leaders)
	switch {
	case len(transfers) == 0 && late:
		h.cfg.Env.AfterFunc(handOverPause, h.handOverQueue, h.round)
		return
	case len(transfers) == 0:
		h.awaitSuccessors() // no other node can lead any of the rest
		return
	}
	waiting := len(transfers)
	h.stuck = true
	for _, t := range transfers {
		t.replica.Group().TransferLeader(t.target, func(err error) {
			h.handOverQueue.Submit(func() {
				waiting--
				if err == nil {
					h.stuck, h.moved = false, append(h.moved, t.replica)
				} else {
					h.failed[t.replica] = append(h.failed[t.replica], t.target)
				}
				if waiting > 0 {
					return
				}
				if h.stuck {
					h.cfg.Env.AfterFunc(handOverPause, h.handOverQueue, h.round)
					return
				}
				h.round()
			})
		})
	}
}

// plan returns the transfers of one round.
func (h *handOver) plan(leaders map[shard.NodeID]uint64) (transfers []handOverTransfer) {
	var meta []handOverTransfer
	for _, r := range h.led() {
		state, _ := r.State()
		target, ok := handOverTarget(&state.Descriptor, r.Self(), r.Group().Status().Progress, h.failed[r], leaders)
		if !ok {
			continue
		}
		if slices.Contains(h.failed[r], target.ID) { // as all others have
			delete(h.failed, r)
		}
		t := handOverTransfer{r, target.ID}
		if r.Group().Status().Shard == shard.MetaID {
			meta = append(meta, t)
			continue
		}
		if len(transfers) < transfersMax {
			transfers = append(transfers, t)
			leaders[target.Node]++
		}
	}
	if len(transfers) == 0 || h.stuck {
		transfers = append(transfers, meta...)
	}
	return transfers
}

// handOverTarget returns the voter that should lead a shard instead of replica self: one that has not
// failed to, and that has caught up, if there is one, on the node that leads the fewest shards. The
// transfer itself checks the voter again.
func handOverTarget(d *shard.Descriptor, self shard.ReplicaID, progress []raftgroup.Progress, failed []shard.ReplicaID, leaders map[shard.NodeID]uint64) (target shard.Replica, ok bool) {
	targetDoubts := 0
	for _, m := range d.Replicas {
		count, mayLead := leaders[m.Node]
		if !mayLead || m.ID == self || m.Role != shard.Voter && m.Role != shard.Incoming {
			continue
		}
		doubts := 0
		if slices.Contains(failed, m.ID) {
			doubts = 2
		}
		if slices.ContainsFunc(progress, func(p raftgroup.Progress) bool { return p.Replica == m.ID && (!p.Active || p.Snapshot) }) {
			doubts++
		}
		if !ok || doubts < targetDoubts || doubts == targetDoubts && count < leaders[target.Node] {
			target, targetDoubts, ok = m, doubts, true
		}
	}
	return target, ok
}
