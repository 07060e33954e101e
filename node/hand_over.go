package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/successor"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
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
		h.findTargets(func(targets nodeRanks, late bool) {
			h.handOverQueue.Submit(func() { h.transferAll(targets, late) })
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

// nodeRanks has the nodes that can take leaders.
type nodeRanks map[shard.NodeID]successor.Rank

// findTargets asks the other nodes who can take leaders. late: a node did not answer in time, and may the next time.
func (h *handOver) findTargets(done func(targets nodeRanks, late bool)) {
	var reports []*pb.NodeReportResponse
	late := false
	query, timeout := ReportQuery{Stopping: h.cfg.Identity.Node}, within(handOverReportTimeout+h.roundTrip.Times(4))
	h.askForReports(h.others(), query, timeout, func(_ shard.NodeID, r *pb.NodeReportResponse, err error) {
		if err == nil {
			reports = append(reports, r)
		}
		late = late || errors.Is(err, context.DeadlineExceeded)
	}, func() {
		own := &pb.NodeReportResponse{SlowPeers: h.prober.SlowPeers(), RoundTrips: h.prober.RoundTrips(),
			Placement: describePlacement(h.driver.Summary(), false)}
		done(rankNodes(own, reports), late)
	})
}

// rankNodes ranks the other nodes that do not stop. Those of other sites count as away, so that leaders stay at home
// if another node is there. A node learns of its own drain some seconds late, so placement's word goes first.
func rankNodes(own *pb.NodeReportResponse, others []*pb.NodeReportResponse) nodeRanks {
	all := append([]*pb.NodeReportResponse{own}, others...)
	newest := slices.MaxFunc(all, func(a, b *pb.NodeReportResponse) int {
		return cmp.Compare(a.Placement.GetTerm(), b.Placement.GetTerm())
	})
	states := map[uint64]string{}
	for _, n := range newest.Placement.GetNodes() {
		states[n.Id] = n.State
	}
	ranks, serving := nodeRanks{}, shard.Serving.String()
	for _, r := range others {
		if r.Stopping {
			continue
		}
		id := r.Node.Id
		away := slices.ContainsFunc(own.RoundTrips, func(p *pb.PeerRoundTrip) bool {
			return p.Node == id && time.Duration(p.Nanoseconds) >= placement.SiteRoundTrip
		})
		ranks[shard.NodeID(id)] = successor.Rank{Draining: cmp.Or(states[id], r.Node.State, serving) != serving,
			Slow: foundSlow(id, all), Away: away, Indexing: r.Indexing, Load: int64(r.Node.Leaders), Node: shard.NodeID(id)}
	}
	return ranks
}

// foundSlow reports whether more than half of the others find a node slow, or half of them its link thin, as in
// package placement.
func foundSlow(id uint64, all []*pb.NodeReportResponse) bool {
	slow, thin := 0, 0
	for _, r := range all {
		if i := slices.IndexFunc(r.SlowPeers, func(p *pb.SlowPeer) bool { return p.Node == id }); i >= 0 {
			slow++
			if r.SlowPeers[i].ThinLink {
				thin++
			}
		}
	}
	others := len(all) - 1 // the node has no say itself
	return 2*slow > others || linkprobe.IsThinByVote(thin, others)
}

// handOverTransfer is one transfer of a round.
type handOverTransfer struct {
	replica *replica.Replica
	target  shard.ReplicaID
}

// transferAll transfers what can move now, and begins the next round at the end.
func (h *handOver) transferAll(targets nodeRanks, late bool) {
	if h.over {
		return
	}
	transfers := h.plan(targets)
	switch {
	case len(transfers) == 0 && late:
		h.cfg.Env.AfterFunc(handOverPause, h.handOverQueue, h.round)
		return
	case len(transfers) == 0: // no other node can lead any of the rest, which may include the meta shard
		h.lessor.SaveClock(func() { h.handOverQueue.Submit(h.awaitSuccessors) })
		return
	}
	waiting := len(transfers)
	h.stuck = true
	for _, t := range transfers {
		transferred := func(err error) {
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
		}
		group := t.replica.Group()
		h.beforeHandOver(group.Status().Shard, func() { group.TransferLeader(t.target, transferred) })
	}
}

// plan returns the transfers of one round.
func (h *handOver) plan(targets nodeRanks) (transfers []handOverTransfer) {
	var meta []handOverTransfer
	for _, r := range h.led() {
		state, _ := r.State()
		members := slices.DeleteFunc(slices.Clone(state.Descriptor.Replicas), func(m shard.Replica) bool {
			return !h.arbiter.memberLevel(state.Descriptor.ID, m.ID).MayLead()
		})
		target, ok := handOverTarget(members, r.Group().Status().Progress, h.failed[r], targets)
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
			rank := targets[target.Node]
			rank.Load++
			targets[target.Node] = rank
		}
	}
	if len(transfers) == 0 || h.stuck {
		transfers = append(transfers, meta...)
	}
	return transfers
}

// handOverTarget returns the voter with the best rank. The transfer itself checks the voter again.
func handOverTarget(members []shard.Replica, progress []raftgroup.Progress, failed []shard.ReplicaID,
	targets nodeRanks) (target shard.Replica, ok bool) {
	var best successor.Rank
	for _, m := range members {
		rank, mayLead := targets[m.Node]
		if !mayLead || (m.Role != shard.Voter && m.Role != shard.Incoming) {
			continue
		}
		rank.Failed = slices.Contains(failed, m.ID)
		rank.Lagging = slices.ContainsFunc(progress, func(p raftgroup.Progress) bool {
			return p.Replica == m.ID && (!p.Active || p.Snapshot)
		})
		if !ok || rank.Better(best) {
			target, best, ok = m, rank, true
		}
	}
	return target, ok
}
