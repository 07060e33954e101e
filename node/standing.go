package node

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// standingFresh is the age up to which RefreshStanding reads nothing. Anybody may ask for a
	// node's health, so this bounds the reads that others can cause.
	standingFresh = 100 * time.Millisecond
	// cutOffAfter is the time without contact after which a node is cut off. It is longer than an election, and than the
	// change of a path around a broken link. It does not grow with the election timeout: a node that waits for the meta
	// shard's leader cannot serve.
	cutOffAfter = 5 * time.Second
	// doubtAfter is the silence of any other node after which this one asks the meta shard.
	doubtAfter = placement.ProbeInterval * 3 / 2
	// standingTimeout bounds one read.
	standingTimeout = 5 * time.Second
)

// standing is what the meta shard last said about this node. The read is linearizable, so its
// answer also proves that this node reaches the meta shard's leader, and that leader a majority.
//
// Such an answer is contact with the cluster. So are the answers of all other nodes to a probe, unless the meta shard
// owes an answer. So a healthy node finds out within cutOffAfter that it is cut off, and sends nothing for that.
type standing struct {
	follower follower

	mu           sync.Mutex
	contactAt    time.Duration // of the last contact, or of the start
	contactSince time.Duration // since then the node has not been cut off or paused, and its disk has not hung
	owed         bool          // a read has begun since the last answer
	stalled      bool          // the disk hangs
	answered     bool          // the meta shard has answered since the start
	askedAt      time.Duration // when the last read that was answered began
	registered   bool
	state        shard.NodeState // if registered
}

func (s *standing) init(n *Node) {
	s.follower = follower{now: n.cfg.Env.Now, read: n.readStanding, waitersMax: joinersMax}
	s.contactAt, s.contactSince = n.started, n.started
}

// expectContact begins the wait for the first contact. No other node can answer while the replicas are loaded, so a
// slow load must not count as being cut off, in which state a node passes for caught up.
func (s *standing) expectContact(now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.contactAt, s.contactSince = now, now
}

// learnStanding records an answer of the meta shard to a read that began at askedAt. record is
// this node's, or nil if it has none.
func (n *Node) learnStanding(askedAt time.Duration, record *router.NodeRecord) {
	s := &n.standing
	s.mu.Lock()
	defer s.mu.Unlock()
	s.owed = false
	s.noteContactLocked(n.cfg.Env.Now())
	if s.answered && askedAt < s.askedAt {
		return
	}
	s.answered, s.askedAt, s.registered = true, askedAt, record != nil
	if record != nil {
		s.state = record.State
	}
}

func (s *standing) noteContactLocked(at time.Duration) {
	if at >= s.contactAt+cutOffAfter {
		s.contactSince = at
	}
	s.contactAt = max(s.contactAt, at)
}

func (s *standing) nodeState() shard.NodeState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// contact returns since when the node has been in contact with the cluster, and whether that has ended.
func (s *standing) contact(now time.Duration) (since time.Duration, cutOff bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.contactSince, now >= s.contactAt+cutOffAfter
}

// watchStanding asks the meta shard while there is a reason to doubt that it would answer, and is repeated. It runs on
// the queue of hand-overs, which never waits for the disk.
func (n *Node) watchStanding() {
	s, now := &n.standing, n.cfg.Env.Now()
	heardAt, stall := n.prober.AllHeardAt(), n.cfg.Engine.DiskStall()
	stalled := stall > 0
	leader, _ := n.MetaLeader()
	s.mu.Lock()
	overdue := !s.answered || s.owed || now > s.askedAt+addressesInterval+doubtAfter
	if !overdue && leader != 0 {
		s.noteContactLocked(heardAt)
	}
	if stalled || s.stalled {
		s.contactSince = now
	}
	s.stalled = stalled
	contactAt := s.contactAt
	s.mu.Unlock()
	n.partition.check(now, leader)
	n.logIncidents(contactAt, stall)
	if stalled {
		n.store.NotifyStreams() // they end if the node is Stuck
	}
	if overdue || leader == 0 || now > heardAt+doubtAfter {
		n.RefreshStanding(func() {})
	}
	n.afterOn(n.handOverQueue, env.UntilNext(n.cfg.Env, placement.ProbeInterval), n.watchStanding)
}

// RefreshStanding asks the meta shard for this node's state, unless it has just done so. done is
// called at the end, whatever the outcome; CheckStanding returns it.
func (n *Node) RefreshStanding(done func()) {
	s, now := &n.standing, n.cfg.Env.Now()
	s.mu.Lock()
	if s.answered && now < s.askedAt+standingFresh {
		s.mu.Unlock()
		done()
		return
	}
	s.owed = true
	s.mu.Unlock()
	s.follower.join(func(error) { done() })
}

func (n *Node) readStanding(askedAt time.Duration, done func(error)) {
	get := shard.Command{Kind: shard.KindGet, Key: router.NodeKey(n.cfg.Identity.Node)}
	n.router.Do(get, standingTimeout, func(res shard.Result, err error) {
		var record *router.NodeRecord
		if err == nil && res.Found {
			record = new(router.NodeRecord)
			*record, err = router.DecodeNodeRecord(res.Value)
		}
		if err == nil {
			n.learnStanding(askedAt, record)
		}
		done(err)
	})
}

// CutOff reports whether the meta shard has not answered this node lately.
func (n *Node) CutOff() bool {
	s := &n.standing
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.answered || n.cfg.Env.Now() >= s.contactAt+cutOffAfter
}

// Stuck reports whether the node's groups wait for a disk that hangs, so that no other node supports it. Other leaders
// have been elected then, but the replicas here can neither step down nor name them.
func (n *Node) Stuck() bool {
	if n.cfg.Engine.DiskStall() == 0 {
		return false
	}
	nodes := n.addresses.Nodes()
	return len(nodes) > 1 && !slices.ContainsFunc(nodes, n.host.SupportedBy)
}

// CheckStanding returns nil if clients should use this node. Otherwise the error says why not: the
// node is cut off from the meta shard or from other leaders, not registered, or about to leave, or its disk hangs.
func (n *Node) CheckStanding() error {
	s, now := &n.standing, n.cfg.Env.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch unserved := n.partition.unserved.Load(); {
	case !s.answered:
		return &incident.CutOffError{For: (now - n.started).Round(time.Second), SinceStart: true}
	case now >= s.contactAt+cutOffAfter:
		return &incident.CutOffError{For: (now - s.contactAt).Round(time.Second)}
	case s.stalled:
		return fmt.Errorf("the disk of this node hangs")
	case unserved != 0:
		return fmt.Errorf("this node has no path to node %d, which leads shards; see `kiloraft doctor`", unserved)
	case !s.registered:
		return fmt.Errorf("this node has not registered with the cluster yet")
	case s.state != shard.Serving:
		return fmt.Errorf("this node is %v", s.state)
	}
	return nil
}
