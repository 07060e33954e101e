package raftgroup

import (
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Group is the raft state of one replica on this node. Its exported methods are safe for
// concurrent use and never block: they put something into the group's mailbox, which the
// group's next turn processes (round.go).
type Group struct {
	host    *Host
	worker  *worker
	shard   shard.ID
	replica shard.ReplicaID

	mailbox mailbox
	status  publishedStatus
	settled settledState

	appended atomic.Uint64 // see LastAppended

	// Owned by the group's turn, except where a type says otherwise:

	machine     Machine
	log         *storage.Log
	raft        raftNode
	initialized bool     // the replica has a state: from its log, a split or a snapshot
	stopped     error    // why the replica has stopped; nil while it runs
	clock       uint64   // ticks since the group was created, without those that it has slept through
	applied     Position // the last applied entry
	committed   committedEntries
	held        uint64     // the last result of heldByAll
	leadership  Leadership // as last reported to the machine

	promise       promise
	standAt       uint64 // the group's clock at which this replica campaigns; 0: it does not
	succession    succession
	earlierCommit uint64 // the commit index when noteLags last looked
	lagsNotedAt   uint64 // the clock then
	lagsNotedIn   uint64 // the term then
	terms         leadershipTerms
	scratch       []rollcall.Promise // reused by hasLease
	sleep         sleepState
	steadiness    steadiness

	replicas          knownReplicas
	proposals         proposals
	reads             reads
	syncs             syncState
	transfer          *transfer       // of leadership; nil if none is under way
	takeOver          *raftpb.Message // the leader's order to campaign, while it waits for committed entries to be applied
	joint             jointConfiguration
	removal           removal
	longLog           longLog
	outgoingSnapshots outgoingSnapshots
	incomingSnapshot  incomingSnapshot
}

func newGroup(h *Host, id shard.ID, replica shard.ReplicaID, initialized bool) (*Group, error) {
	g := &Group{host: h, worker: h.workers[uint64(id)%uint64(len(h.workers))], shard: id, replica: replica, initialized: initialized}
	g.proposals.g, g.reads.g, g.removal.g, g.outgoingSnapshots.g, g.incomingSnapshot.g = g, g, g, g, g
	g.raft.probing = true
	g.status.current.Store(&Status{Shard: id, Replica: replica})
	g.replicas.nodes.Store(&[]replicaNode{})
	// NewMachine makes the group known to other goroutines before it is complete. They do not
	// put it into the run queue while it is marked as queued. Host.createLocked does that when
	// the group is complete.
	g.mailbox.queued = true
	var state *storage.ReplicaState
	if initialized {
		s, ok, err := h.engine.ReplicaState(id)
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, fmt.Errorf("%w: replica is initialized and has no state", shard.ErrMalformed)
		}
		state = &s
	}
	var err error
	if g.machine, err = h.cfg.NewMachine(g, state); err != nil {
		return nil, err
	}
	if g.log, err = h.engine.OpenLog(id, replica); err != nil {
		return nil, err
	}
	g.applied = g.machine.Applied()
	g.loadMembers()
	g.loadLongLog()
	if err := g.startRaft(); err != nil {
		return nil, err
	}
	g.publishStatus()
	return g, nil
}

// startRaft creates the RawNode from the log and the machine's state.
func (g *Group) startRaft() error {
	g.raft.hardState = g.log.HardState()
	g.raft.instance++
	c := &g.host.cfg
	err := g.raft.start(&raft.Config{
		ID: uint64(g.replica), Storage: raftStorage{Log: g.log, g: g}, Applied: g.applied.Index,
		ElectionTick: c.ElectionTicks, HeartbeatTick: c.HeartbeatTicks,
		AsyncStorageWrites: true, PreVote: true, CheckQuorum: true,
		StepDownOnRemoval: true, DisableProposalForwarding: true,
		ReadOnlyOption: raft.ReadOnlySafe,
		MaxSizePerMsg:  messageBytesMax, MaxInflightMsgs: inflightMessagesMax, MaxInflightBytes: inflightBytesMax,
		MaxCommittedSizePerReady:  committedBytesMax,
		MaxUncommittedEntriesSize: uint64(c.ProposalBytesMax),
		Logger:                    raftLogger{log: g.host.log, shard: g.shard, replica: g.replica},
	})
	if err != nil {
		return err
	}
	if err := g.startFirstElection(); err != nil {
		return err
	}
	g.raft.publishTerm()
	return nil
}

// startFirstElection keeps the start of a node with thousands of groups short.
//
// A lone voter campaigns at once. If there are several, one that all agree on campaigns first:
// its clock starts nearly an election timeout ahead, so it acts at a random time within the
// next timeout, while the others wait theirs out. This avoids most split votes, and
// spreads the elections over time and the leaders over the nodes. It disturbs no leader:
// replicas that hear one refuse pre-votes.
func (g *Group) startFirstElection() error {
	voters := g.replicas.voters()
	if len(voters) == 0 || voters[uint64(g.shard)%uint64(len(voters))] != g.replica {
		return nil
	}
	if len(voters) == 1 {
		if g.host.support.silent() {
			g.standAt = 1
			return nil
		}
		return g.raft.Campaign()
	}
	for range g.host.cfg.ElectionTicks - 1 { // raft's timeout is never shorter than this
		g.raft.Tick()
	}
	return nil
}

// Shard returns the ID of the shard that the group serves.
func (g *Group) Shard() shard.ID { return g.shard }

// Worker returns the index of the worker that runs the group, in Host.WorkersBusy.
func (g *Group) Worker() int { return g.worker.lane }

// Replica returns the ID of this node's replica of the shard.
func (g *Group) Replica() shard.ReplicaID { return g.replica }

// Term returns a term such that, as far as any other node can know, this replica has neither
// voted nor campaigned in a later one, nor acknowledged its leader. If a quorum returns
// terms up to T, no replica had been elected in a term above T when the first of them did.
func (g *Group) Term() uint64 { return g.raft.term.Load() }

// Campaign makes the replica stand for election at once. It has no effect if the replica
// leads, is not a voter, or has membership changes to apply.
func (g *Group) Campaign() {
	g.pushRequest(request{run: func() { _ = g.campaign() }, abandon: func(error) {}})
}

// RunOnTurn calls run on the group's turn. If the group has stopped before, it calls
// abandoned with the reason instead, perhaps before RunOnTurn returns. Exactly one of them is
// called, once. While run runs, nothing is applied and no snapshot is being installed. run
// may commit a small batch to the engine. It must not block.
func (g *Group) RunOnTurn(run func(), abandoned func(error)) {
	g.pushRequest(request{run: run, abandon: abandoned})
}

// leaderHint returns what this replica knows of the leader.
func (g *Group) leaderHint() shard.LeaderHint {
	st := g.raft.BasicStatus()
	id := shard.ReplicaID(st.Lead)
	return shard.LeaderHint{Replica: id, Node: g.replicas.nodeOf(id), Term: st.Term}
}

func (g *Group) notLeader() error {
	return &shard.NotLeaderError{Shard: g.shard, Leader: g.leaderHint()}
}

// publishLeadership calls Machine.LeaderChanged if anything differs from the last call.
func (g *Group) publishLeadership() {
	st := g.raft.BasicStatus()
	id := shard.ReplicaID(st.Lead)
	current := Leadership{Term: st.Term, Leader: id, Node: g.replicas.nodeOf(id),
		// Before it has applied an entry of its own term, a leader's state may be older than
		// what its predecessor acknowledged.
		Leading: st.RaftState == raft.StateLeader && g.applied.Term == st.Term}
	if current != g.leadership {
		g.leadership = current
		g.unsteady()
		g.machine.LeaderChanged(current)
	}
}

// raftStorage implements raft.Storage.
type raftStorage struct {
	*storage.Log
	g *Group
}

func (s raftStorage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	hs := s.HardState()
	return &raftpb.HardState{Term: &hs.Term, Vote: &hs.Vote, Commit: &hs.Commit}, confState(s.g.members()), nil
}

func (s raftStorage) Snapshot() (*raftpb.Snapshot, error) { return s.g.outgoingSnapshots.announce() }
