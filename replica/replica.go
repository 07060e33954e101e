package replica

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/replica/internal/maintenance"
	"github.com/kiloraft/kiloraft/replica/localvalues"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Replica is a shard's replica on this node. Its methods are safe for concurrent use.
//
// Lock order: spanReservations.mu and registry.mu before the locks of the registry's parts.
// All others are leaves (those of revisionAllocator, blockedQueue, resolver, sweeper, seqlock, readQueue and
// widthQueue, and publishedMu). None is held while a callback runs.
type Replica struct {
	store     *Store
	group     group            // what the replica uses of its raft group; tests have their own
	raftGroup *raftgroup.Group // the same group, for Group; nil in tests with their own
	shardID   shard.ID
	replicaID shard.ReplicaID

	// Owned by the group's turn:
	machine            *machine.Machine
	descriptorChanging bool                    // by a batch that is not published yet
	children           []*storage.ReplicaState // states of the shards that splits in that batch create
	merged             *mergedSize             // nil unless that batch commits a merge
	resultBytes        int                     // read by this turn's batches, for their replies
	batch              *storage.Batch          // to which operations are being applied; nil between turns
	batchStart         storage.Savepoint       // where these operations begin
	applyBegan         time.Duration           // of the last batch; see slowRequests

	seq          seqlock                          // guards descriptor and the data that belongs to it
	descriptor   atomic.Pointer[shard.Descriptor] // nil while not initialized; stored during a write of seq
	leadership   atomic.Pointer[raftgroup.Leadership]
	barred       atomic.Bool // it would lead but for a quarantine (quarantine.go)
	recent       keyCache
	lastRevision atomic.Uint64 // of the published state, like gcThreshold and parts
	gcThreshold  atomic.Uint64
	restoring    atomic.Bool                   // of the published state; changes during a write of seq (restore.go)
	roleMode     atomic.Uint32                 // a role.Mode
	parts        atomic.Pointer[[]*shard.Part] // nil if there are none

	applied atomic.Uint64 // index of the published state
	closed  closed.Replica

	publishedMu sync.Mutex
	published   storage.ReplicaState
	initialized bool

	takeOver       atomic.Uint64 // the number of its last one (arrival.go)
	allocator      revisionAllocator
	blocked        blockedQueue
	widthChecks    widthQueue
	resolver       resolver
	merge          *mergeRun // nil if none is under way; owned by the transactions' queue
	sweeping       sweepState
	source         atomic.Pointer[feedSource] // nil if nobody watches; stored on the group's turn
	awaitedValues  awaitedValues
	omittedHistory localvalues.Hold
	draining       atomic.Bool // a split or a freeze waits for the end of transactions, and none may begin

	counts     keycount.Replica
	wholeCount atomic.Pointer[wholeCount] // nil if there is none
	tracker    *maintenance.Tracker

	// changeInFlight: a membership change, a split or a freeze is proposed and has no outcome yet.
	changeInFlight atomic.Bool
}

func (s *Store) newReplica(g group, id shard.ID, replicaID shard.ReplicaID, state *storage.ReplicaState) *Replica {
	r := &Replica{store: s, group: g, shardID: id, replicaID: replicaID}
	r.machine = machine.New(state, func() machine.Reader { return s.cfg.Engine.NewView() })
	r.recent.all, r.machine.Recent = &r.store.previous.recent, &r.recent
	r.recent.Clear()
	r.leadership.Store(&raftgroup.Leadership{})
	r.allocator.init(r)
	r.closed.Init(closedSource{r}, id, replicaID)
	r.counts.Init(s.countBuilder, countSource{r}, id)
	r.blocked.r, r.resolver.r = r, r
	r.tracker = s.maintenance.NewTracker(maintainedReplica{r}, id, replicaID)
	if state != nil {
		d := state.Descriptor
		r.descriptor.Store(&d)
		r.publish()
		r.counts.Load(d.Span)
		r.tracker.Created()
	}
	return r
}

// Self returns the replica's ID within its shard.
func (r *Replica) Self() shard.ReplicaID { return r.replicaID }

// Group returns the replica's raft group.
func (r *Replica) Group() *raftgroup.Group { return r.raftGroup }

// State returns the last published replicated state; ok is false while the replica is not
// initialized. The descriptor's slices are shared: do not modify them.
func (r *Replica) State() (s storage.ReplicaState, ok bool) {
	r.publishedMu.Lock()
	defer r.publishedMu.Unlock()
	return r.published, r.initialized
}

// Leadership returns what the replica knows about the leader. It may be out of date.
func (r *Replica) Leadership() raftgroup.Leadership { return *r.leadership.Load() }

// ChangeMembership proposes m if this replica leads. done is called exactly once, perhaps
// before the call returns: with nil once the change is applied here, else with
//   - a NotLeaderError,
//   - the applied descriptor's refusal of m: a WrongShardError, which carries that descriptor,
//     if m is for another epoch, or an InvalidError,
//   - a NotReadyError if m would do harm now,
//   - an error that wraps ErrDropped while another change is under way,
//   - ErrUndetermined.
func (r *Replica) ChangeMembership(m shard.MembershipChange, done func(error)) {
	l, d := r.leadership.Load(), r.descriptor.Load()
	if !l.Leading || d == nil {
		done(r.notLeader())
		return
	}
	// Raft validates nothing: without this check, a change that does not fit the applied
	// descriptor would be refused only when it is applied.
	if _, err := m.Apply(d); err != nil {
		done(err)
		return
	}
	if !r.changeInFlight.CompareAndSwap(false, true) {
		done(fmt.Errorf("%w: another membership change is under way", shard.ErrDropped))
		return
	}
	r.group.ProposeMembership(l.Term, m, func(err error) {
		r.changeInFlight.Store(false)
		done(r.withAddress(err))
	})
}

// proposeInternal proposes a command of the leader itself (shard.Kind.IsInternal), for one term and one version of the
// epoch. It reports whether the group has taken the proposal. done is called exactly once, on the group's turn or before
// the call returns.
func (r *Replica) proposeInternal(term, version uint64, c *shard.Command, done func(raftgroup.Result, error)) bool {
	err := r.store.checkGate(c)
	isCheck := c.Kind == shard.KindComputeDigest || c.Kind == shard.KindCompareDigest
	if l := r.leadership.Load(); l.Term != term || !(l.Leading || (isCheck && r.barred.Load())) {
		err = r.notLeader()
	}
	if err == nil {
		header := r.store.appendHeader(make([]byte, 0, machine.HeaderBytesMax), machine.Header{EpochVersion: version})
		err = r.group.Propose(&raftgroup.Proposal{Header: header, Body: shard.AppendCommand(nil, c), Term: term, Done: done})
	}
	if err != nil {
		done(raftgroup.Result{}, err)
	}
	return err == nil
}
