package replica

import (
	"slices"
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/ownwrites"
	"github.com/kiloraft/kiloraft/shard"
)

// Closer gets closures for the replicas of a node (closure.go), and says what the node can read without asking
// (closer_local.go). Its exported methods are safe for concurrent use, and only OpenView and Count block.
//
//	follower's node                            leader's node
//	ask for X, for all shards of a range  ->   wait for the writes up to X, confirm the leadership
//	apply up to the index, keep it        <-   closure
//
// Questions and answers are datagrams, which may be lost. Nothing depends on them: the leader serves what is not
// closed. Neither wakes a group.
type Closer struct {
	store     *Store
	queue     env.Queue
	freshness freshness

	// Owned by the queue:
	waits    []*closeWait
	outbox   []outgoingDatagram
	settling bool           // settle is queued
	cursor   shard.ID       // the last shard that Tick has looked at
	ticked   shard.Revision // the newest revision at the last Tick
	ticks    int
	record   closureRecord
	busy     busyReplicas
	ahead    aheadState
}

// closing is a replica's way to a closure. It belongs to the closer's queue.
type closing struct {
	asked      shard.Revision // the highest
	askedAt    time.Duration
	progressAt time.Duration  // of the first question, or of the answer with the last applied closure
	refused    shard.Revision // the highest question that has got no closure up to it
	unapplied  []receivedClosure
}

type receivedClosure struct {
	closeMessage
	receivedAt time.Duration
}

// closeWait is one call of Close, or a read that waits for its replica (closer_read.go).
type closeWait struct {
	revision  shard.Revision
	replicas  []*Replica
	isPending func(*Replica, shard.Revision) bool
	timer     env.Timer
	done      func()
}

const (
	// closeShardsMax bounds the shards that one call of Close looks at. Leaders serve the others.
	closeShardsMax = 1024
	// closeWaitMax is how long a closure may take, besides three round trips: the question's, and those of a write
	// that the leader waits for.
	closeWaitMax = 100 * time.Millisecond
	// unappliedMax bounds the closures that a lagging replica holds.
	unappliedMax = 16
	// tickShardsMax bounds the replicas that one Tick looks at.
	tickShardsMax = 500
	// tickInterval is how often the node calls Tick.
	tickInterval = 500 * time.Millisecond
)

// Closer returns the closer of the store's replicas.
func (s *Store) Closer() *Closer { return &s.closer }

// OwnWrites returns Config.OwnWrites.
func (c *Closer) OwnWrites() *ownwrites.Log { return c.store.cfg.OwnWrites }

func (c *Closer) patience() time.Duration { return closeWaitMax + c.store.cfg.RoundTrip.Times(3) }

// Close closes this node's replicas in a span of user keys up to a revision that the node has got from the cluster. It
// calls done once, when each is closed, refused or late.
func (c *Closer) Close(span shard.Span, revision shard.Revision, done func()) {
	var open []*Replica
	seen := 0
	for r, d := range c.store.replicas.within(span) {
		if r.closedUpTo(d) < revision {
			open = append(open, r)
		}
		if seen++; seen == closeShardsMax {
			break
		}
	}
	if len(open) == 0 {
		done()
		return
	}
	c.queue.Submit(func() {
		open = slices.DeleteFunc(open, func(r *Replica) bool { return !c.ask(r, revision) })
		c.wait(&closeWait{revision: revision, replicas: open, done: done, isPending: (*Replica).mayCloseSoon})
	})
}

// wait calls w.done when none of its replicas is pending, or when they are late.
func (c *Closer) wait(w *closeWait) {
	w.timer = c.store.cfg.Env.AfterFunc(c.patience(), c.queue, func() {
		w.replicas = nil
		c.settleLater()
	})
	c.waits = append(c.waits, w)
	c.settleLater()
}

// mayCloseSoon reports whether the replica is not closed up to a revision that it has asked for, and has not been refused.
func (r *Replica) mayCloseSoon(revision shard.Revision) bool {
	return r.closing != nil && r.closing.refused < revision && r.closedUpTo(r.descriptor.Load()) < revision
}

// Tick keeps the node's replicas closed up to a recent revision, which stale reads get, and all reads of a node that is
// cut off. The node calls it twice a second.
func (c *Closer) Tick() {
	c.queue.Submit(func() {
		all := c.store.replicas.all()
		extraTicks := len(all) / tickShardsMax // of a pass over all replicas
		if c.ticks%(extraTicks+1) == 0 {
			if err := c.record.update(all); err != nil {
				c.store.cfg.Logger.Warn("failed to read the store's closed revision", "error", err)
			}
		}
		c.ticks++
		c.closeNext(all)
		c.askOracle(staleAgeMax + time.Duration(extraTicks)*tickInterval + c.store.cfg.RoundTrip.Times(4))
	})
}

// closeNext closes some of the replicas that are behind the last tick. None is in an idle cluster. One with recent
// writes may wait for the next (closer_busy.go).
func (c *Closer) closeNext(all []*Replica) {
	newest := c.Newest()
	c.busy.tick(c.ticked, len(all)/tickShardsMax)
	for _, r := range c.busy.takeOverdue() {
		c.ask(r, newest)
	}
	first := sort.Search(len(all), func(i int) bool { return all[i].shardID > c.cursor })
	for i := range min(len(all), tickShardsMax) {
		r := all[(first+i)%len(all)]
		c.cursor = r.shardID
		d := r.descriptor.Load()
		if d == nil || d.ID == shard.MetaID {
			continue
		}
		needsFirst := r.closureRevision(d.Epoch.Version) == 0 || (c.store.written.Load() && !r.wasClosed(d))
		switch {
		case needsFirst:
			c.ask(r, newest)
		case r.closedUpTo(d) >= c.ticked:
		case newest > c.ticked && c.busy.mayWait(r, d): // when all writes end, reads should soon be local again
			c.busy.add(r, c.ticked)
		default:
			c.ask(r, newest)
		}
	}
	c.ticked = newest
}

// askOracle learns the cluster's revisions. It does not use Config.Revisions, where writes would wait for the answer.
// The age of stale reads is a matter of clocks anyway, so the question is usually a poll.
func (c *Closer) askOracle(ageMax time.Duration) {
	cfg := &c.store.cfg
	now := cfg.Env.Now()
	c.freshness.tick(now, ageMax)
	options := router.Options{Timeout: staleAgeMax + cfg.RoundTrip.Times(4)}
	question := shard.Command{Kind: shard.KindAllocate, InAnyRole: true}
	takeOvers := c.store.takeOvers.last.Load()
	question.Poll = cfg.OwnWrites.HasStart() && c.store.takeOvers.informed.Load() >= takeOvers
	cfg.Router.DoWith(question, options, func(res shard.Result, err error) {
		var revisions shard.Revisions
		if err == nil {
			revisions, err = res.Revisions()
		}
		if err != nil {
			return
		}
		newest := max(revisions.Newest, shard.InitialRevision)
		c.store.AddCompaction(revisions.Compacted)
		c.store.learnRevision(newest)
		cfg.OwnWrites.SetStart(newest)
		c.freshness.add(newestSample{now, newest})
		c.queue.Submit(func() {
			c.ticked = max(c.ticked, newest)
			c.store.takeOvers.inform(takeOvers)
		})
	})
}

// Newest returns the newest revision that the node knows to be allocated.
func (c *Closer) Newest() shard.Revision {
	return max(c.store.NewestRevision(), c.store.cfg.RoutedRevision(), shard.InitialRevision)
}

// ask asks the leader for a closure, unless that is under way. It reports whether one may come soon. So a replica that
// lags, or has lost its leader, delays only the first readers.
func (c *Closer) ask(r *Replica, revision shard.Revision) bool {
	leader, now := r.leadership.Load().Node, c.store.cfg.Env.Now()
	if leader == 0 {
		return false
	}
	if r.closing == nil {
		r.closing = &closing{progressAt: now}
	}
	x := r.closing
	if revision > x.asked || now-x.askedAt > c.patience() {
		x.asked, x.askedAt = max(x.asked, revision), now
		c.send(leader, datagramClose, closeMessage{shard: r.shardID, asked: x.asked})
	}
	return now-x.progressAt <= c.patience()
}

// ReceiveDatagram handles a datagram of another node's closer, and ignores a malformed one.
func (c *Closer) ReceiveDatagram(source shard.NodeID, datagram []byte) {
	messages, err := decodeCloseDatagram(datagram)
	if err != nil {
		return
	}
	kind := datagram[0]
	c.queue.Submit(func() {
		for _, m := range messages {
			c.receive(source, kind, m)
		}
	})
}

func (c *Closer) receive(source shard.NodeID, kind byte, m closeMessage) {
	r, here := c.store.replicas.get(m.shard)
	switch {
	case kind == datagramClose && !here:
		c.send(source, datagramClosed, m)
	case kind == datagramClose:
		c.store.learnRevision(m.asked)
		r.makeClosure(m.asked, func(made closure) {
			m.closure = made
			c.queue.Submit(func() { c.send(source, datagramClosed, m) })
		})
	case here && r.closing != nil:
		c.answered(r, m)
	}
}

func (c *Closer) answered(r *Replica, m closeMessage) {
	x := r.closing
	if m.revision < m.asked {
		x.refused = max(x.refused, m.asked)
	}
	if m.revision != 0 {
		c.store.learnRevision(m.revision)
		x.unapplied = append(x.unapplied[:min(len(x.unapplied), unappliedMax-1)], receivedClosure{m, c.store.cfg.Env.Now()})
	}
	if c.adopt(r); r.awaitsApply.Load() {
		r.group.ApplyUpTo(m.position)
	}
}

// published is called on the group's turn, after another state is visible.
func (c *Closer) published(r *Replica) {
	if r.awaitsApply.Load() {
		c.queue.Submit(func() { c.adopt(r) })
	}
}

// adopt gives a replica the closures whose entries it has applied.
func (c *Closer) adopt(r *Replica) {
	x := r.closing
	if x == nil {
		return
	}
	r.awaitsApply.Store(true)   // before the state is loaded, or a later one could go unnoticed
	applied := r.applied.Load() // unlike the state, it is published after the parts
	s, _ := r.State()
	version := s.Descriptor.Epoch.Version
	x.unapplied = slices.DeleteFunc(x.unapplied, func(next receivedClosure) bool {
		if next.position.Index > applied {
			return false
		}
		if next.epochVersion != version {
			x.refused = max(x.refused, next.revision)
		} else {
			c.keep(r, next.closure, next.asked)
		}
		x.progressAt = max(x.progressAt, next.receivedAt)
		return true
	})
	r.awaitsApply.Store(len(x.unapplied) > 0)
	if len(x.unapplied) == 0 && x.asked <= max(x.refused, r.closureRevision(version)) {
		r.closing = nil
	}
	c.settleLater()
}

// keep gives a replica a closure whose entries it has applied. If the leader closes less than it is asked for, and that
// lasts, stale reads do not wait for more.
func (c *Closer) keep(r *Replica, next closure, asked shard.Revision) {
	if next.revision > r.closureRevision(next.epochVersion) {
		r.closure.Store(&next)
	}
	if next.revision > shard.InitialRevision && asked > r.knownUpTo(next.epochVersion) { // only parts have lowered it
		r.closureButParts.Store(&closure{asked, next.epochVersion, next.position})
	}
	now := c.store.cfg.Env.Now()
	if next.revision != r.lastClosed {
		r.lastClosed, r.lastClosedAt = next.revision, now
	}
	unwritten := next.revision == shard.InitialRevision
	if unwritten || now-r.lastClosedAt >= tickInterval/2 {
		r.excusedUpTo.Store(max(r.excusedUpTo.Load(), uint64(asked)))
	}
}

// settleLater lets one step follow all that is queued now.
func (c *Closer) settleLater() {
	if !c.settling {
		c.settling = true
		c.queue.Submit(c.settle)
	}
}

// settle sends the datagrams, and ends the waits that have nothing left to wait for.
func (c *Closer) settle() {
	c.settling = false
	c.flush()
	c.waits = slices.DeleteFunc(c.waits, func(w *closeWait) bool {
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
