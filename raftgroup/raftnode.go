package raftgroup

import (
	"errors"
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// raftNode is a group's RawNode and what the group knows of it. A split that writes the state of an uninitialized
// replica replaces the RawNode (Group.loadSplitState).
//
// raft panics if its log cannot be read, or if the log or a message contradicts what it knows. With one group that ends
// the process, and little is lost. Here one damaged entry of shard 5 would end thousands of sound groups. So all calls
// that change a RawNode pass through this type. After a panic the RawNode is broken: these calls do nothing, it has no
// Ready, and the replica stops before its turn ends.
//
// Invariant: nothing that raft has done in the call that panicked, or since the last Ready, leaves the RawNode.
type raftNode struct {
	*raft.RawNode
	broken    error             // raft has panicked
	instance  uint64            // number of the RawNode; responses to an earlier one are dropped
	hardState storage.HardState // term and vote as last staged
	commit    uint64            // commit index at the last Ready
	// applyResponse is the response of raft's last MsgStorageApply, until it is stepped.
	applyResponse *raftpb.Message
	// probing is false while this replica leads and knows the logs of all its followers.
	probing bool
	// preCandidate is whether this replica asked for pre-votes at the last tick.
	preCandidate bool
	// term is read by other goroutines. It is stored before any message of that term leaves.
	term atomic.Uint64
}

// raftStatus is raft.BasicStatus without pointers.
type raftStatus struct {
	storage.HardState
	raft.SoftState
	ID, Applied, LeadTransferee uint64
}

// BasicStatus allocates nothing, which that of the RawNode does unless its result stays in a small function.
func (n *raftNode) BasicStatus() raftStatus {
	st := n.RawNode.BasicStatus()
	return raftStatus{storage.HardState{Term: *st.Term, Vote: *st.Vote, Commit: *st.Commit}, st.SoftState,
		st.ID, st.Applied, st.LeadTransferee}
}

// applied tells raft that committed entries, which it has handed out, need no more work.
func (n *raftNode) applied(entries []*raftpb.Entry) {
	m := n.applyResponse
	if m == nil { // a dry run has divided the entries
		m = newMessage(messageFields{kind: raftpb.MsgStorageApplyResp, from: raft.LocalApplyThread})
	}
	m.Entries, n.applyResponse = entries, nil
	_ = n.Step(m)
}

// leads returns the current term, and reports whether this replica leads in it.
func (n *raftNode) leads() (term uint64, leads bool) {
	st := n.BasicStatus()
	return st.Term, st.RaftState == raft.StateLeader
}

// calledElection is called with every tick. It reports whether this replica has begun to ask for
// pre-votes, which it does when it hears no leader for an election timeout. The target of a
// transfer asks for votes at once.
func (n *raftNode) calledElection() bool {
	before := n.preCandidate
	n.preCandidate = n.BasicStatus().RaftState == raft.StatePreCandidate
	return n.preCandidate && !before
}

func (n *raftNode) publishTerm() {
	if term := n.BasicStatus().Term; term != n.term.Load() {
		n.term.Store(term)
	}
}

// progress returns what this leader knows of a member; the zero value if nothing.
func (n *raftNode) progress(id shard.ReplicaID) (progress tracker.Progress) {
	n.WithProgress(func(other uint64, _ raft.ProgressType, pr tracker.Progress) {
		if other == uint64(id) {
			progress = pr
		}
	})
	return progress
}

// updateProbing is called with every tick. A new leader knows none of its followers' logs.
func (n *raftNode) updateProbing() {
	_, leads := n.leads()
	n.probing = !leads
	if leads {
		n.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) {
			n.probing = n.probing || pr.State != tracker.StateReplicate
		})
	}
}

// ErrRaftPanicked is why a replica has stopped if raft could not go on.
var ErrRaftPanicked = errors.New("raft has panicked")

// catch is deferred.
func (n *raftNode) catch() {
	if p := recover(); p != nil {
		n.broken = fmt.Errorf("%w: %v", ErrRaftPanicked, p)
	}
}

// stopIfBroken stops the replica if raft has panicked, and reports whether the replica has stopped.
func (g *Group) stopIfBroken() bool {
	if g.raft.broken != nil {
		g.fail(g.raft.broken)
	}
	return g.stopped != nil
}

// start replaces the RawNode, unless raft refuses the log.
func (n *raftNode) start(cfg *raft.Config) error {
	var err error
	n.call(func() {
		var started *raft.RawNode
		if started, err = raft.NewRawNode(cfg); err == nil {
			n.RawNode = started
		}
	})
	if n.broken != nil {
		return n.broken
	}
	return err
}

func (n *raftNode) call(f func()) {
	if n.broken == nil {
		defer n.catch()
		f()
	}
}

func (n *raftNode) Step(m *raftpb.Message) (err error) {
	if n.broken != nil {
		return raft.ErrProposalDropped
	}
	defer n.catch()
	return n.RawNode.Step(m)
}

func (n *raftNode) HasReady() bool { return n.broken == nil && n.RawNode.HasReady() }

// Ready returns an empty Ready if the RawNode is broken.
func (n *raftNode) Ready() (rd raft.Ready) {
	n.call(func() { rd = n.RawNode.Ready() })
	return rd
}

// ApplyConfChange returns nil if the RawNode is broken.
func (n *raftNode) ApplyConfChange(c *raftpb.ConfChangeV2) (cs *raftpb.ConfState) {
	n.call(func() { cs = n.RawNode.ApplyConfChange(c) })
	return cs
}

func (n *raftNode) Campaign() (err error) {
	n.call(func() { err = n.RawNode.Campaign() })
	return err
}

func (n *raftNode) ForgetLeader() (err error) {
	n.call(func() { err = n.RawNode.ForgetLeader() })
	return err
}

func (n *raftNode) Tick()                    { n.call(n.RawNode.Tick) }
func (n *raftNode) ReadIndex(context []byte) { n.call(func() { n.RawNode.ReadIndex(context) }) }
func (n *raftNode) TransferLeader(id uint64) { n.call(func() { n.RawNode.TransferLeader(id) }) }

func (n *raftNode) ReportUnreachable(id uint64) {
	n.call(func() { n.RawNode.ReportUnreachable(id) })
}

func (n *raftNode) ReportSnapshot(id uint64, status raft.SnapshotStatus) {
	n.call(func() { n.RawNode.ReportSnapshot(id, status) })
}
