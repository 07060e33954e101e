package closed

import (
	"log/slog"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Node is the node whose replicas a [Tracker] follows. Its methods are safe for concurrent use, and do not block.
type Node interface {
	// Replicas returns all replicas in order of shard ID. The caller does not modify the slice.
	Replicas() []*Replica
	Replica(shard.ID) (*Replica, bool)
	// Newest returns the newest revision that the node knows to be allocated, and Learn raises it.
	Newest() shard.Revision
	Learn(shard.Revision)
	// HasSeenWrite reports whether any replica of the node has had a write.
	HasSeenWrite() bool
	// AskOracle learns the cluster's newest revision. It calls answered unless that fails. The tracker then calls
	// informed on its queue.
	AskOracle(timeout time.Duration, answered func(newest shard.Revision, informed func()))
}

// Config configures a [Tracker]. All fields are required.
type Config struct {
	Self      shard.NodeID
	Node      Node
	Env       env.Env
	Queue     env.Queue // runs one step at a time
	Engine    *storage.Engine
	DiskPool  env.Queue
	Logger    *slog.Logger
	RoundTrip *retry.RoundTrip
	// SendDatagram reaches ReceiveDatagram on another node, and does not keep the datagram.
	SendDatagram func(target shard.NodeID, datagram []byte) bool
	// Vouch is called before the leaders on another node are asked (rollcall.Caller.Vouch).
	Vouch func(shard.NodeID)
}

// Tracker keeps the replicas of a node closed up to a recent revision. It asks their leaders, and answers the trackers
// of other nodes. Its exported methods are safe for concurrent use, and do not block.
type Tracker struct {
	cfg       Config
	freshness freshness

	// Owned by the queue:
	waits    []*wait
	outbox   []outgoingDatagram
	settling bool           // settle is queued
	cursor   shard.ID       // the last shard that Tick has looked at
	ticked   shard.Revision // the newest revision at the last Tick
	ticks    int
	record   record
	busy     busyReplicas
	ahead    aheadState
}

// New returns a tracker. It does nothing until it is called.
func New(cfg Config) *Tracker {
	require.Fields(cfg)
	return &Tracker{cfg: cfg, record: record{engine: cfg.Engine, diskPool: cfg.DiskPool}}
}

// openQuestion is what a replica has asked its leader for. It belongs to the tracker's queue.
type openQuestion struct {
	asked      shard.Revision // the highest
	askedAt    time.Duration
	progressAt time.Duration  // of the first question, or of the last answer whose entries are applied
	refused    shard.Revision // the highest question whose answer has not reached it
	unapplied  []receivedAnswer
}

type receivedAnswer struct {
	Message
	receivedAt time.Duration
}

// wait is one call of CloseUpTo or Await.
type wait struct {
	revision  shard.Revision
	replicas  []*Replica
	isPending func(*Replica, shard.Revision) bool
	timer     env.Timer
	done      func()
}

const (
	// waitMax is how long an answer may take, besides three round trips: the question's, and those of a write that the
	// leader waits for.
	waitMax = 100 * time.Millisecond
	// unappliedMax bounds the answers that a lagging replica holds.
	unappliedMax = 16
)

// Patience returns how long a reader waits for a leader's answer.
func (t *Tracker) Patience() time.Duration { return waitMax + t.cfg.RoundTrip.Times(3) }

// CloseUpTo closes some replicas up to a revision that the node has got from the cluster. It calls done once, when each
// is closed, refused or late. It takes over the slice.
func (t *Tracker) CloseUpTo(replicas []*Replica, revision shard.Revision, done func()) {
	t.cfg.Queue.Submit(func() {
		open := slices.DeleteFunc(replicas, func(r *Replica) bool { return !t.ask(r, revision) })
		t.wait(&wait{revision: revision, replicas: open, done: done, isPending: (*Replica).mayCloseSoon})
	})
}

// Await calls done once, when a follower knows a revision (Replica.KnownUpTo), or will not soon. The node must know the
// revision to be allocated.
func (t *Tracker) Await(r *Replica, revision shard.Revision, done func()) {
	t.cfg.Queue.Submit(func() {
		w := &wait{revision: revision, done: done, isPending: (*Replica).mayKnowSoon}
		if r.asking == nil || r.asking.asked < revision {
			t.closeAhead(r, revision)
		}
		if t.askIfUnknown(r, revision) {
			w.replicas = []*Replica{r}
		}
		t.wait(w)
	})
}

// AskFor asks a replica's leader for a revision that the node knows to be allocated, unless the replica has it by now.
func (t *Tracker) AskFor(r *Replica, revision shard.Revision) {
	t.cfg.Queue.Submit(func() { t.askIfUnknown(r, revision) })
}

// AskForNewest asks a replica's leader for the newest revision that the node knows.
func (t *Tracker) AskForNewest(r *Replica) {
	t.cfg.Queue.Submit(func() { t.ask(r, t.cfg.Node.Newest()) })
}

// wait calls w.done when none of its replicas is pending, or when they are late.
func (t *Tracker) wait(w *wait) {
	w.timer = t.cfg.Env.AfterFunc(t.Patience(), t.cfg.Queue, func() {
		w.replicas = nil
		t.settleLater()
	})
	t.waits = append(t.waits, w)
	t.settleLater()
}

// mayCloseSoon reports whether the replica is not closed up to a revision that it has asked for, and has not been refused.
func (r *Replica) mayCloseSoon(revision shard.Revision) bool {
	return r.asking != nil && r.asking.refused < revision && r.UpTo(r.source.Descriptor()) < revision
}

// mayKnowSoon reports whether the replica lacks a revision that it has asked for, and has not been refused.
func (r *Replica) mayKnowSoon(revision shard.Revision) bool {
	x := r.asking
	return x != nil && (x.refused < revision || len(x.unapplied) > 0) &&
		r.KnownUpTo(r.source.Descriptor().Epoch.Version) < revision
}

// ask asks the leader to close a revision, unless that is under way. It reports whether an answer may come soon. So a
// replica that lags, or has lost its leader, delays only the first readers.
func (t *Tracker) ask(r *Replica, revision shard.Revision) bool {
	leader, now := r.source.Leadership().Node, t.cfg.Env.Now()
	if leader == 0 {
		return false
	}
	if r.asking == nil {
		r.asking = &openQuestion{progressAt: now}
	}
	x := r.asking
	if revision > x.asked || now-x.askedAt > t.Patience() {
		x.asked, x.askedAt = max(x.asked, revision), now
		t.send(leader, Question, Message{Shard: r.shardID, Asked: x.asked})
	}
	return now-x.progressAt <= t.Patience()
}

// askIfUnknown is ask for a replica that may have the revision by now. It returns false then.
func (t *Tracker) askIfUnknown(r *Replica, revision shard.Revision) bool {
	return r.KnownUpTo(r.source.Descriptor().Epoch.Version) < revision && t.ask(r, revision)
}

// ReceiveDatagram handles a datagram of another node's tracker, and ignores a malformed one.
func (t *Tracker) ReceiveDatagram(source shard.NodeID, datagram []byte) {
	messages, err := DecodeDatagram(datagram)
	if err != nil {
		return
	}
	kind := datagram[0]
	t.cfg.Queue.Submit(func() {
		for _, m := range messages {
			t.receive(source, kind, m)
		}
	})
}

func (t *Tracker) receive(source shard.NodeID, kind byte, m Message) {
	r, here := t.cfg.Node.Replica(m.Shard)
	switch {
	case kind == Question && !here:
		t.send(source, Answer, m)
	case kind == Question:
		t.cfg.Node.Learn(m.Asked)
		r.source.CloseUpTo(m.Asked, func(made Revision) {
			m.Revision = made
			t.cfg.Queue.Submit(func() { t.send(source, Answer, m) })
		})
	case here && r.asking != nil:
		t.answered(r, m)
	}
}

func (t *Tracker) answered(r *Replica, m Message) {
	x := r.asking
	if m.UpTo < m.Asked {
		x.refused = max(x.refused, m.Asked)
	}
	if m.UpTo != 0 {
		t.cfg.Node.Learn(m.UpTo)
		x.unapplied = append(x.unapplied[:min(len(x.unapplied), unappliedMax-1)], receivedAnswer{m, t.cfg.Env.Now()})
	}
	if t.adopt(r); r.awaitsApply.Load() {
		r.source.ApplyUpTo(m.Position)
	}
}

// Published is called on the group's turn, after another state is visible.
func (t *Tracker) Published(r *Replica) {
	if r.awaitsApply.Load() {
		t.cfg.Queue.Submit(func() { t.adopt(r) })
	}
}

// adopt gives a replica the closed revisions whose entries it has applied.
func (t *Tracker) adopt(r *Replica) {
	x := r.asking
	if x == nil {
		return
	}
	r.awaitsApply.Store(true)     // before the state is loaded, or a later one could go unnoticed
	applied := r.source.Applied() // unlike the state, it is published after the parts
	s, _ := r.source.State()
	version := s.Descriptor.Epoch.Version
	x.unapplied = slices.DeleteFunc(x.unapplied, func(next receivedAnswer) bool {
		if next.Position.Index > applied {
			return false
		}
		if next.EpochVersion != version {
			x.refused = max(x.refused, next.UpTo)
		} else {
			t.keep(r, next.Revision, next.Asked)
		}
		x.progressAt = max(x.progressAt, next.receivedAt)
		return true
	})
	r.awaitsApply.Store(len(x.unapplied) > 0)
	if len(x.unapplied) == 0 && x.asked <= max(x.refused, r.ByLeader(version)) {
		r.asking = nil
	}
	t.settleLater()
}

// keep gives a replica a closed revision whose entries it has applied. If the leader closes less than it is asked
// for, and that lasts, stale reads do not wait for more.
func (t *Tracker) keep(r *Replica, next Revision, asked shard.Revision) {
	r.Keep(next)
	if next.UpTo > shard.InitialRevision && asked > r.KnownUpTo(next.EpochVersion) { // only parts have lowered it
		r.exceptParts.Store(&Revision{asked, next.EpochVersion, next.Position})
	}
	now := t.cfg.Env.Now()
	if next.UpTo != r.lastClosed {
		r.lastClosed, r.lastClosedAt = next.UpTo, now
	}
	unwritten := next.UpTo == shard.InitialRevision
	if unwritten || now-r.lastClosedAt >= tickInterval/2 {
		r.excusedUpTo.Store(max(r.excusedUpTo.Load(), uint64(asked)))
	}
}

// settleLater lets one step follow all that is queued now.
func (t *Tracker) settleLater() {
	if !t.settling {
		t.settling = true
		t.cfg.Queue.Submit(t.settle)
	}
}

// settle sends the datagrams, and ends the waits that have nothing left to wait for.
func (t *Tracker) settle() {
	t.settling = false
	t.flush()
	t.waits = slices.DeleteFunc(t.waits, func(w *wait) bool {
		for ; len(w.replicas) > 0; w.replicas = w.replicas[1:] {
			if w.isPending(w.replicas[0], w.revision) {
				return false
			}
		}
		w.timer.Stop()
		w.done()
		return true
	})
}
