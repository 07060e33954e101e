package replica

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// A large delete removes any number of keys at one revision. It is a batch with shard.KindDeleteAll.
//
// # The simple case
//
// A delete-range writes a tombstone for each key in one entry. That entry has to be small, because other groups wait for its turn.
//
// # The rule
//
// A large delete is a transaction (transaction.go) whose parts outlive the decision. Prepare reads nothing of the ranges, and only
// holds them. Resolve, and Decide in the anchor's shard, leave a sweep: a part with the ranges, the revision R and a cursor.
//
//	leader                                      every replica
//	list the keys from the cursor on
//	KindSweep: both cursors, the keys   ->      refuse it unless it begins at the cursor
//	                                            write a tombstone at R for each key, move the cursor
//
// The part blocks the keys from the cursor on, and reads below R pass. Keys behind the cursor are free. Whoever sees them deleted
// waits at every key that is left, in whichever shard, so nobody sees half a delete.
//
// A sweep is replicated state: a new leader and a moved replica go on from the cursor. It needs no decision any more, and only its
// last step ends it. Otherwise a late question would meet a decision that was forgotten, hear "never", and half the keys would stay.
//
// # Leases
//
// The keys of a lease lie among others. So its part blocks a single key only if the key's value is one that it deletes. A read finds
// that out from its view. A write finds it out when it is applied, and waits until the cursor has passed its keys. Ranges wait for
// all that is unswept.
//
// # The rejected alternative
//
// A range tombstone would free the range at once. But every read, scan, history, digest and garbage collection would have to know
// it, and every iterator pay for it. Events need a walk anyway, and a lease is no range.

// SweepConfig configures large deletes. Fields that are 0 take their defaults.
type SweepConfig struct {
	StepKeys int // that one step deletes; default 1,000
	StepsMax int // in flight for all leaders of the node; default 4
	// RestFactor lets sweeps and garbage collection yield. While the cluster is in use, a step has a quarter of
	// the keys, and a rest follows that is at least this many times as long as the step. Default: nothing yields.
	RestFactor int
}

func (c *SweepConfig) setDefaults() {
	c.StepKeys, c.StepsMax = cmp.Or(c.StepKeys, 1000), cmp.Or(c.StepsMax, 4)
}

const (
	// sweepRetryDelay is the pause of a replica after a step has failed.
	sweepRetryDelay = 100 * time.Millisecond
	// sweepStepOverdue is how long a proposed step counts as in flight. A shard that cannot commit must not stop the others.
	sweepStepOverdue = 250 * time.Millisecond
	// fullStep is the weight of a step in flight. The last step of a lease's sweep weighs less if it has few keys.
	// Otherwise a lease with a key in each of 1,000 shards would take as long as one with a million keys.
	fullStep = 256
)

// sweeper makes the steps of sweeps for all leaders of the node. A replica makes one step at a time, so an unrelated write waits for one
// step at most. Replicas take turns. Those with keys outside the swept ranges go first, because others may still use them.
//
// Invariant: a leader with a published sweep is busy. request is called after parts or the leadership are published, and after
// a replica has ceased to be busy.
type sweeper struct {
	store *Store

	mu             sync.Mutex
	partial, whole []*Replica // wait for their turn; by whether a sweep covers all of the span
	inFlight       int        // the weights of the steps
}

// sweepState is a replica as the sweeper sees it.
type sweepState struct {
	busy  bool // waits, makes a step, or pauses; guarded by sweeper.mu
	steps int  // that were begun; owned by the current step
}

// sweeps returns the published sweeps.
func (r *Replica) sweeps() (sweeps []*shard.Part) {
	if parts := r.parts.Load(); parts != nil {
		for _, p := range *parts {
			if p.IsSweep() {
				sweeps = append(sweeps, p)
			}
		}
	}
	return sweeps
}

// request lets a replica make its next step, if it leads and has a sweep.
func (x *sweeper) request(r *Replica) {
	sweeps, d := r.sweeps(), r.descriptor.Load()
	if len(sweeps) == 0 || d == nil || !r.leadership.Load().Leading {
		return
	}
	x.mu.Lock()
	switch {
	case r.sweeping.busy:
	case slices.ContainsFunc(sweeps, func(p *shard.Part) bool { return sweepsAll(p, d.Span) }):
		x.whole = append(x.whole, r)
	default:
		x.partial = append(x.partial, r)
	}
	r.sweeping.busy = true
	x.unlockAndSubmit()
}

func sweepsAll(p *shard.Part, span shard.Span) bool {
	first := &p.Prepare.Then[0]
	return first.Lease == 0 && bytes.Equal(first.Key, span.Start) && bytes.Equal(first.End, span.End)
}

// unlockAndSubmit begins the next step if the node has room for it.
func (x *sweeper) unlockAndSubmit() {
	waiting := &x.partial
	if len(x.partial) == 0 {
		waiting = &x.whole
	}
	if len(*waiting) == 0 || x.inFlight >= x.store.cfg.Sweeps.StepsMax*fullStep {
		x.mu.Unlock()
		return
	}
	r := (*waiting)[0]
	*waiting = slices.Delete(*waiting, 0, 1)
	x.inFlight += fullStep
	x.mu.Unlock()
	x.store.cfg.ScanPool.Submit(func() { x.step(r) })
}

// step lists and proposes the next step of one of a replica's sweeps.
//
// The term is loaded before the view is opened, and the step is proposed in that term only. So no snapshot was installed in between.
func (x *sweeper) step(r *Replica) {
	l, sweeps := r.leadership.Load(), r.sweeps()
	if !l.Leading || len(sweeps) == 0 {
		x.stepEnded(r, nil)
		x.makeRoom(fullStep)
		return
	}
	p := sweeps[r.sweeping.steps%len(sweeps)]
	r.sweeping.steps++
	began, pacer := x.store.cfg.Env.Now(), x.store.maintenance.Pacer()
	v := x.store.cfg.Engine.NewView()
	c, err := v.NextSweepStep(p, pacer.StepKeys(x.store.cfg.Sweeps.StepKeys))
	if err = errors.Join(err, v.Close()); err != nil {
		x.store.cfg.Logger.Warn("failed to list the keys of a large delete", "shard", uint64(r.shardID), "error", err)
		x.stepEnded(r, err)
		x.makeRoom(fullStep)
		return
	}
	weight, expired := fullStep, 0
	if p.Lease() != 0 { // expiry has to keep up with the writes
		_ = shard.SweptKeys(c.Value).Each(func([]byte) error { expired++; return nil }) // they were just encoded
		if c.End == nil {
			weight = max(fullStep*expired/x.store.cfg.Sweeps.StepKeys, 1)
		}
	}
	makeRoom := func() { x.makeRoom(weight) }
	x.propose(r, l.Term, &c, makeRoom, func() {
		if rest := pacer.Rest(x.store.cfg.Env.Now()-began, float64(expired)); rest > 0 {
			x.store.cfg.Env.AfterFunc(rest, x.store.timerQueue, makeRoom)
		} else {
			makeRoom()
		}
	})
	if weight < fullStep {
		x.makeRoom(fullStep - weight)
	}
}

// propose proposes a step. It calls either inTime when the step has ended, or late when it is overdue.
func (x *sweeper) propose(r *Replica, term uint64, step *shard.Command, late, inTime func()) {
	overdue := x.store.cfg.Env.AfterFunc(sweepStepOverdue, x.store.timerQueue, late)
	r.proposeInternal(term, r.descriptor.Load().Epoch.Version, step, func(res raftgroup.Result, err error) {
		if detail, ok := res.Detail.(*shard.Result); ok {
			addTo(&x.store.stats.KeysSwept, detail.Count)
		}
		if err == nil && !errors.Is(res.Err, machine.ErrStaleStep) {
			err = res.Err
		}
		x.stepEnded(r, err)
		if overdue.Stop() {
			inTime()
		}
	})
}

// stepEnded lets a replica wait for its next turn: at once, or after a failure with a pause.
func (x *sweeper) stepEnded(r *Replica, err error) {
	if err != nil {
		x.store.cfg.Env.AfterFunc(sweepRetryDelay, x.store.timerQueue, func() { x.stepEnded(r, nil) })
		return
	}
	x.mu.Lock()
	r.sweeping.busy = false
	x.mu.Unlock()
	x.request(r)
}

// makeRoom is called when some of a step's weight ceases to count as in flight.
func (x *sweeper) makeRoom(weight int) {
	x.mu.Lock()
	x.inFlight -= weight
	x.unlockAndSubmit()
}
