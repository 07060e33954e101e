package replica

// A merge removes the border between two shards whose replicas are on the same nodes. No data moves: left absorbs right,
// and each node's replica of left takes over the keys that its replica of right has stored.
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
// A frozen shard serves nothing, also no read at an old revision, because its keys may be left's already. The commit waits for
// every node, not for a majority. A node that lags would merge old data, or serve right under its lease.
//
// Revisions need no handover. Right may have served reads far above its last revision. But a write to its keys names left's new
// epoch, so it is admitted after the commit, and its revision is allocated then.
//
// # What breaks
//
// A merge can always be tried later, so it aborts: if the freeze is refused, if a node is not ready within mergeTimeout, and if
// a new leader finds it open.
//
//	KindAbortMerge
//	                    KindThaw
//	KindEndMerge
//
// Invariant: right thaws only after left has applied the abort. A commit may be in the log of a leader that nobody hears from, so
// right guesses neither from a timeout nor from descriptors. Commit and abort may both be in the log; the first one decides.
//
// Left stays aborted until the thaw is answered. So each new leader knows that right may be frozen, and goes on.

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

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

// mergeRun is one merge as one leader of left carries it out, in one term. The transactions' queue owns it.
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
