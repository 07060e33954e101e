package replica

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// mergeRun is one merge as one leader of left carries it out, in one term. The transactions' queue owns it.
//
// A merge removes the border between two shards whose replicas are on the same nodes. No data moves: left absorbs
// right, and each node's replica of left takes over the keys that its replica of right has stored.
//
// # The simple case
//
// The leader of left does everything:
//
//	left's log          right's log     each node
//	                                    answers at all
//	KindBeginMerge
//	                    KindFreeze
//	                                    KindMergeReady: it has applied both, and synced that
//	KindCommitMerge                     erases its replica of right, and keeps the data
//
// A frozen shard serves nothing, also no read at an old revision, because its keys may be left's already. The commit
// waits for every node, not for a majority. Suppose that nodes A and B have applied the freeze, and C lags. C would
// merge old data, or serve right under its lease.
//
// Revisions need no handover. Right may have served a read at revision 90 while left's last revision is 50. But a write
// to right's keys names left's new epoch, so it is admitted after the commit. Its revision is allocated then, above 90.
//
// # What breaks: a step fails
//
// A merge can always be tried later, so it aborts: if the freeze is refused, if a node is not ready within
// mergeTimeout, and if a new leader finds it open.
//
//	KindAbortMerge
//	                    KindThaw
//	KindEndMerge
//
// Invariant: right thaws only after left has applied the abort. For example, left's leader on A has replicated the
// commit to B, and is then cut off. If right thawed after a timeout, and B were elected and applied the commit, two
// shards would serve the same keys. So right guesses neither from a timeout nor from descriptors. Commit and abort may
// both be in the log; the first one decides.
//
// Left stays aborted until the thaw is answered. So each new leader knows that right may be frozen, and goes on.
//
// # What breaks: a node loses right's data
//
// Node C has answered that it is ready, and its replica of left then lags. A and B commit the merge, so shard right is
// gone for them. If C erased its replica of right now, it would have no data to take over when it applies the commit.
//
// The rule: the frozen replica is pinned while the left one is open with the same merge (Store.Pinned). A pinned
// replica gets no snapshot, and is not erased (raftgroup/merge.go).
//
// A pin is no state of its own. It follows from the two published descriptors, so a restart restores it, and nothing
// has to release it. A replica that is not frozen yet needs none: the node has not been ready, and a snapshot may be
// its only way to the freeze.
//
// Two things could begin just before the pin, and end after the answer:
//
//   - A snapshot of the right shard. It is reserved under the lock that readyToMerge takes, and the node is not ready
//     while it is.
//   - The erasure of the right replica. That replica stops before it looks for a pin, and readyToMerge looks at it
//     after the left one. So either the replica finds the pin, or readyToMerge finds it stopped.
type mergeRun struct {
	r    *Replica
	term uint64
	id   shard.MergeID
	// request is nil if the run only cleans up after another leader. reason is set then.
	request *shard.MergeCommand

	step     mergeStep
	deadline time.Duration // of the steps before the abort
	awaited  int           // nodes
	reason   error         // of the abort
	callers  []func(shard.Result, error)
}

const (
	// mergeTimeout bounds the time from the begin of a merge to the proposal of its commit. Right is frozen for about that long at most.
	mergeTimeout = 2 * time.Second
	// A step that has to be repeated waits in between. The pause doubles.
	mergePauseMin = time.Millisecond
	mergePauseMax = 20 * time.Millisecond
	// cleanUpPause is the pause before a step of an abort is repeated. That may go on for as long as a shard has no majority.
	cleanUpPause = 100 * time.Millisecond
)

// Router sends the commands of a merge to shards and to nodes; *router.Router is one. done runs on a step.
type Router interface {
	DoWith(cmd shard.Command, options router.Options, done func(shard.Result, error)) (cancel func())
}

// mergeStep is what a mergeRun waits for.
type mergeStep int

const (
	mergeProbing mergeStep = iota // any answer of each node
	mergeBeginning
	mergeFreezing
	mergeAsking // each node to be ready
	mergeCommitting
	mergeAborting
	mergeThawing
	mergeEnding
	mergeOver
)

// serveMerge answers a KindMerge.
func (r *Replica) serveMerge(id uint64, c *shard.Command, reply func(shard.Response)) {
	begin := shard.Command{Kind: shard.KindBeginMerge, Merge: c.Merge, EvenIfKept: c.EvenIfKept}
	r.store.transactions.queue.Submit(func() {
		r.requestMerge(&begin, func(res shard.Result, err error) { reply(shard.Response{ID: id, Result: res, Err: err}) })
	})
}

// requestMerge begins a merge. A request that is repeated gets the outcome of the first.
func (r *Replica) requestMerge(begin *shard.Command, done func(shard.Result, error)) {
	r.resumeMerge()
	d, l := r.descriptor.Load(), r.leadership.Load()
	switch m := r.merge; {
	case d.Absorbed(&begin.Merge.Right):
		done(shard.Result{Value: shard.AppendReplicatedDescriptor(nil, d)}, nil)
	case !l.Leading:
		done(shard.Result{}, r.notLeader())
	case m == nil:
		r.merge = &mergeRun{r: r, term: l.Term, id: begin.Merge.ID, request: begin.Merge, callers: []func(shard.Result, error){done}}
		r.merge.probe(begin)
	case m.id == begin.Merge.ID && m.reason != nil:
		done(shard.Result{}, m.reason)
	case m.id == begin.Merge.ID && m.request.Right.ID == begin.Merge.Right.ID:
		m.callers = append(m.callers, done)
	default:
		done(shard.Result{}, &shard.NotReadyError{Shard: r.shardID, Reason: "another merge has not ended"})
	}
}

// mergeMayNeedLeader is called on the group's turn when the descriptor or the leadership has changed.
func (r *Replica) mergeMayNeedLeader() {
	if d := r.descriptor.Load(); d != nil && (d.Merge.Phase == shard.MergeOpen || d.Merge.Phase == shard.MergeAborted) {
		r.store.transactions.queue.Submit(r.resumeMerge)
	}
}

// resumeMerge ends the run of an earlier term. It aborts a merge that no run carries out.
func (r *Replica) resumeMerge() {
	l, d := r.leadership.Load(), r.descriptor.Load()
	if m := r.merge; m != nil && (!l.Leading || l.Term != m.term) {
		m.end(shard.Result{}, r.notLeader())
	}
	if phase := d.Merge.Phase; r.merge == nil && l.Leading && (phase == shard.MergeOpen || phase == shard.MergeAborted) {
		r.merge = &mergeRun{r: r, term: l.Term, id: d.Merge.ID}
		r.merge.abort("its leader has changed")
	}
}

// probe begins the merge once all nodes have answered. For a node that is down, right would be frozen in vain.
func (m *mergeRun) probe(begin *shard.Command) {
	members := m.request.Right.Replicas
	m.step, m.awaited = mergeProbing, len(members)
	for _, member := range members {
		m.send(m.command(shard.KindMergeReady), router.Options{Node: member.Node, Timeout: mergeTimeout}, func(_ shard.Result, err error) {
			if err != nil {
				m.refuse(&shard.NotReadyError{Shard: m.r.shardID, Reason: fmt.Sprintf("node %d does not answer, and a merge needs all replicas", member.Node)})
			} else if m.awaited--; m.awaited == 0 {
				m.begin(begin)
			}
		})
	}
}

// timeout adds the round trips of the begin, the freeze with its drain, and the questions to mergeTimeout.
func (m *mergeRun) timeout() time.Duration { return mergeTimeout + m.r.store.cfg.RoundTrip.Times(10) }

func (m *mergeRun) begin(c *shard.Command) {
	m.step, m.deadline = mergeBeginning, m.now()+m.timeout()
	c.Revision = m.r.store.NewestRevision()
	m.propose(c, func(_ shard.Result, err error) {
		if err != nil {
			m.refuse(err)
			return
		}
		m.freeze()
	})
}

// refuse ends a run that has opened no merge, as far as it knows. One may be open all the same, and resumeMerge has left it to this run.
func (m *mergeRun) refuse(err error) {
	m.end(shard.Result{}, err)
	m.r.resumeMerge()
}

func (m *mergeRun) freeze() {
	m.step = mergeFreezing
	m.send(m.command(shard.KindFreeze), router.Options{Timeout: m.timeLeft()}, func(_ shard.Result, err error) {
		var refusal *shard.NotReadyError
		switch {
		case errors.As(err, &refusal):
			m.abort(fmt.Sprintf("shard %d refuses: %s", refusal.Shard, refusal.Reason))
		case err != nil:
			m.abort(fmt.Sprintf("shard %d could not be frozen: %v", m.request.Right.ID, err))
		default:
			m.askAll()
		}
	})
}

func (m *mergeRun) askAll() {
	members := m.request.Right.Replicas // on the same nodes as left's
	m.step, m.awaited = mergeAsking, len(members)
	for _, member := range members {
		m.ask(member.Node, mergePauseMin)
	}
}

// ask repeats the question until the node is ready.
func (m *mergeRun) ask(node shard.NodeID, pause time.Duration) {
	m.send(m.command(shard.KindMergeReady), router.Options{Node: node, Timeout: m.timeLeft()}, func(res shard.Result, err error) {
		switch {
		case err == nil && res.Found:
			if m.awaited--; m.awaited == 0 {
				m.commit()
			}
		case m.now() >= m.deadline:
			m.abort(fmt.Sprintf("node %d was not ready within %v", node, m.timeout().Round(100*time.Millisecond)))
		default:
			m.after(pause, func() { m.ask(node, min(2*pause, mergePauseMax)) })
		}
	})
}

// commit takes right's state from this node. A frozen state never changes, so all nodes have the same.
func (m *mergeRun) commit() {
	m.step = mergeCommitting
	right, ready := m.r.store.readyToMerge(m.id, m.request.Right.ID)
	if !ready {
		m.abort(fmt.Sprintf("node %d is not ready", m.r.store.cfg.Node))
		return
	}
	c := shard.Command{Kind: shard.KindCommitMerge, Merge: &shard.MergeCommand{ID: m.id, Right: right.Descriptor, Frozen: machine.FrozenState(&right)}}
	m.propose(&c, func(res shard.Result, err error) {
		var refusal *shard.NotReadyError
		switch {
		case err == nil:
			m.r.store.cfg.Logger.Info("shards merged", "shard", uint64(m.r.shardID), "absorbed", uint64(right.Descriptor.ID))
			m.end(res, nil)
		case !errors.As(err, &refusal):
			m.abort(err.Error())
		case m.now() >= m.deadline:
			m.abort(refusal.Reason)
		default:
			m.after(mergePauseMax, m.commit)
		}
	})
}

func (m *mergeRun) abort(reason string) {
	m.reason = &shard.NotReadyError{Shard: m.r.shardID, Reason: "the merge was aborted, because " + reason}
	m.step = mergeAborting
	m.cleanUp()
}

// cleanUp takes the next step of an abort. The applied descriptor says which one that is.
func (m *mergeRun) cleanUp() {
	d := m.r.descriptor.Load()
	next := func(_ shard.Result, err error) {
		if err != nil {
			m.after(cleanUpPause, m.cleanUp)
			return
		}
		m.cleanUp()
	}
	switch {
	case d.Merge.Is(shard.MergeOpen, m.id):
		abort := d.MergeStep(shard.KindAbortMerge)
		m.propose(&abort, next)
	case d.Merge.Is(shard.MergeAborted, m.id) && m.step != mergeEnding:
		m.thaw(d)
	case d.Merge.Is(shard.MergeAborted, m.id):
		end := d.MergeStep(shard.KindEndMerge)
		m.propose(&end, next)
	case m.request != nil && d.Absorbed(&m.request.Right): // a commit whose outcome was unknown has preceded the abort
		m.end(shard.Result{Value: shard.AppendReplicatedDescriptor(nil, d)}, nil)
	default:
		m.r.store.cfg.Logger.Info("merge aborted", "shard", uint64(m.r.shardID), "reason", m.reason)
		m.end(shard.Result{}, m.reason)
	}
}

// thaw is repeated until it is answered. Callers wait for its first attempt only.
func (m *mergeRun) thaw(d *shard.Descriptor) {
	m.step = mergeThawing
	m.send(d.MergeStep(shard.KindThaw), router.Options{Timeout: mergeTimeout}, func(_ shard.Result, err error) {
		if err != nil {
			m.answer(shard.Result{}, m.reason)
			m.after(cleanUpPause, m.cleanUp)
			return
		}
		m.step = mergeEnding
		m.cleanUp()
	})
}

func (m *mergeRun) end(res shard.Result, err error) {
	m.step, m.r.merge = mergeOver, nil
	m.answer(res, err)
}

func (m *mergeRun) answer(res shard.Result, err error) {
	for _, done := range m.callers {
		done(res, err)
	}
	m.callers = nil
}

// command returns a command about the requested merge, for right or for a node.
func (m *mergeRun) command(kind shard.Kind) shard.Command {
	return shard.Command{Kind: kind, Key: m.request.Right.Span.Start, Merge: m.request}
}

func (m *mergeRun) now() time.Duration { return m.r.store.cfg.Env.Now() }

// timeLeft is never 0, which a router takes for its default.
func (m *mergeRun) timeLeft() time.Duration { return max(m.deadline-m.now(), mergePauseMin) }

// propose proposes a command in left's log. done gets its refusal as an error, too.
func (m *mergeRun) propose(c *shard.Command, done func(shard.Result, error)) {
	done = m.inThisStep(done)
	m.r.proposeInternal(m.term, m.r.descriptor.Load().Epoch.Version, c, func(res raftgroup.Result, err error) {
		done(resultOf(&res), m.r.withAddress(cmp.Or(err, res.Err)))
	})
}

// send sends a command to right or to a node.
func (m *mergeRun) send(c shard.Command, options router.Options, done func(shard.Result, error)) {
	m.r.store.cfg.Router.DoWith(c, options, m.inThisStep(done))
}

func (m *mergeRun) after(pause time.Duration, next func()) {
	step := m.step
	m.r.store.cfg.Env.AfterFunc(pause, m.r.store.transactions.queue, func() {
		if m.goesOn(step) {
			next()
		}
	})
}

// inThisStep returns a callback for any goroutine. It calls done on the queue, unless the run has left its present step by then.
func (m *mergeRun) inThisStep(done func(shard.Result, error)) func(shard.Result, error) {
	step := m.step
	return func(res shard.Result, err error) {
		m.r.store.transactions.queue.Submit(func() {
			if m.goesOn(step) {
				done(res, err)
			}
		})
	}
}

// goesOn reports whether the run is still in a step, and its term has not ended.
func (m *mergeRun) goesOn(step mergeStep) bool {
	if m.step == step {
		m.r.resumeMerge()
	}
	return m.step == step
}

// serveFreeze proposes a KindFreeze once the shard's transactions have ended.
func (r *Replica) serveFreeze(q *shard.Request, c *shard.Command, reply func(shard.Response)) {
	id, target, freeze := q.ID, q.Target, *c
	if !r.changeInFlight.CompareAndSwap(false, true) {
		r.store.fail(id, shard.ErrBusy, reply)
		return
	}
	r.withoutTransactions(func(ended func(error)) {
		freeze.Revision = r.store.NewestRevision()
		r.proposeInternal(target.Term, target.EpochVersion, &freeze, func(res raftgroup.Result, err error) { ended(cmp.Or(err, res.Err)) })
	}, func(err error) {
		r.changeInFlight.Store(false)
		reply(shard.Response{ID: id, Err: r.withAddress(err)})
	})
}

// checkFrozen refuses a command that a frozen shard does not serve. It saves the command the way to where that is decided.
func checkFrozen(d *shard.Descriptor, c *shard.Command) error {
	if !d.IsFrozen() {
		return nil
	}
	return machine.RefusalWhileFrozen(c.Kind)
}

// serveMergeReady answers a KindMergeReady. Applied entries are not synced, so without the sync a crash could take the freeze back.
func (s *Store) serveMergeReady(id uint64, c *shard.MergeCommand, reply func(shard.Response)) {
	_, ready := s.readyToMerge(c.ID, c.Right.ID)
	answer := func() { reply(shard.Response{ID: id, Result: shard.Result{Found: ready}}) }
	if !ready {
		answer()
		return
	}
	s.cfg.DiskPool.Submit(func() {
		if err := s.cfg.Engine.CommitSync(s.cfg.Engine.NewBatch(), 0, answer); err != nil {
			s.fail(id, shard.ErrUnavailable, reply)
		}
	})
}

// mergedSize is the estimate of a shard after the commit of a merge.
type mergedSize struct{ keys, bytes uint64 }

// mergeCommitted is called after the operation that has absorbed right, before its batch is committed.
func (m stateMachine) mergeCommitted(right *shard.Descriptor) {
	if m.merged == nil {
		m.merged = new(mergedSize)
		m.merged.keys, m.merged.bytes = m.Estimate()
	}
	m.counts.Close() // it has left's former span
	if r, ok := m.store.replicas.get(right.ID); ok {
		m.tracker.Absorb(r.tracker)
		keys, bytes := r.Estimate()
		m.merged.keys, m.merged.bytes = m.merged.keys+keys, m.merged.bytes+bytes
	}
}

// mergePublished is called after a batch that has changed the descriptor, during the write of the seqlock.
func (m stateMachine) mergePublished() {
	if m.merged != nil {
		m.tracker.SpanChanged(m.merged.keys, m.merged.bytes)
		m.merged = nil
	}
}

// Pinned is the raft host's Config.Pinned.
func (s *Store) Pinned(id shard.ID) bool {
	right := s.publishedDescriptor(id)
	if right == nil || !right.IsFrozen() {
		return false
	}
	left := s.publishedDescriptor(right.Merge.ID.Left)
	return left != nil && left.Merge.Is(shard.MergeOpen, right.Merge.ID)
}

// publishedDescriptor returns the descriptor of a shard's replica, or nil if the node has no initialized one.
func (s *Store) publishedDescriptor(id shard.ID) *shard.Descriptor {
	if r, ok := s.replicas.get(id); ok {
		return r.descriptor.Load()
	}
	return nil
}

// absorbedBy returns the shard whose pinned replica the installation of a snapshot absorbs, or 0.
func (s *Store) absorbedBy(snapshot *shard.Descriptor) shard.ID {
	left := s.publishedDescriptor(snapshot.ID)
	if left == nil || !storage.ProvesCommit(snapshot, left) {
		return 0
	}
	if right := s.publishedDescriptor(left.Merge.Right); right == nil || !right.Merge.Is(shard.MergeFrozen, left.Merge.ID) {
		return 0
	}
	return left.Merge.Right
}

// readyToMerge reports whether the node has both replicas of a merge, the left one open and the right one frozen, and returns the
// state of the right one. That replica is pinned from then on. The caller syncs the WAL before it tells anybody.
func (s *Store) readyToMerge(id shard.MergeID, rightID shard.ID) (right storage.ReplicaState, ready bool) {
	g := &s.reservations
	g.mu.Lock()
	defer g.mu.Unlock()
	if left, runs := s.runningState(id.Left); !runs || !left.Descriptor.Merge.Is(shard.MergeOpen, id) {
		return right, false
	}
	if _, reserved := g.snapshots[rightID]; reserved {
		return right, false
	}
	right, runs := s.runningState(rightID)
	return right, runs && right.Descriptor.IsFrozen() && right.Descriptor.Merge.ID == id
}

// runningState returns the published state of a shard's replica, if that is a member and has not stopped. A state is published
// before its descriptor, which pins look at, so the two must agree.
func (s *Store) runningState(id shard.ID) (state storage.ReplicaState, ok bool) {
	r, found := s.replicas.get(id)
	if !found {
		return state, false
	}
	d := r.descriptor.Load()
	if state, ok = r.State(); !ok || d == nil || d.Epoch != state.Descriptor.Epoch {
		return state, false
	}
	_, member := d.Replica(r.replicaID)
	return state, member && !r.seq.stopped.Load()
}
