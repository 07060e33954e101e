package node

import (
	"fmt"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// standingFresh is the age up to which RefreshStanding reads nothing. Anybody may ask for a
	// node's health, so this bounds the reads that others can cause.
	standingFresh = 100 * time.Millisecond
	// cutOffAfter is the time without an answer of the meta shard after which a node is cut off.
	// It is longer than addressesInterval and an election together.
	cutOffAfter = 10 * time.Second
	// standingTimeout bounds one read.
	standingTimeout = 5 * time.Second
)

// standing is what the meta shard last said about this node. The read is linearizable, so its
// answer also proves that this node reaches the meta shard's leader, and that leader a majority.
type standing struct {
	mu         sync.Mutex
	answered   bool          // the meta shard has answered since the start
	askedAt    time.Duration // when the last read that was answered began
	registered bool
	state      shard.NodeState // if registered
	reading    bool
	waiting    []func() // called at the end of the read
}

// learnStanding records an answer of the meta shard to a read that began at askedAt. record is
// this node's, or nil if it has none.
func (n *Node) learnStanding(askedAt time.Duration, record *router.NodeRecord) {
	s := &n.standing
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.answered && askedAt < s.askedAt {
		return
	}
	s.answered, s.askedAt, s.registered = true, askedAt, record != nil
	if record != nil {
		s.state = record.State
	}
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
	s.waiting = append(s.waiting, done)
	begin := !s.reading
	s.reading = true
	s.mu.Unlock()
	if begin {
		n.router.Do(shard.Command{Kind: shard.KindGet, Key: router.NodeKey(n.cfg.Identity.Node)}, standingTimeout, func(res shard.Result, err error) {
			n.standingRead(now, &res, err)
		})
	}
}

func (n *Node) standingRead(askedAt time.Duration, res *shard.Result, err error) {
	var record *router.NodeRecord
	if err == nil && res.Found {
		var own router.NodeRecord
		own, err = router.DecodeNodeRecord(res.Value)
		record = &own
	}
	if err == nil {
		n.learnStanding(askedAt, record)
	}
	n.standing.mu.Lock()
	waiting := n.standing.waiting
	n.standing.waiting, n.standing.reading = nil, false
	n.standing.mu.Unlock()
	for _, done := range waiting {
		done()
	}
}

// CutOff reports whether the meta shard has not answered this node lately.
func (n *Node) CutOff() bool {
	s := &n.standing
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.answered || n.cfg.Env.Now() >= s.askedAt+cutOffAfter
}

// CheckStanding returns nil if clients should use this node. Otherwise the error says why not: the
// node is cut off from the meta shard, not registered, or about to leave.
func (n *Node) CheckStanding() error {
	s, now := &n.standing, n.cfg.Env.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.answered:
		return fmt.Errorf("the meta shard has not answered since this node started %v ago", (now - n.started).Round(time.Second))
	case now >= s.askedAt+cutOffAfter:
		return fmt.Errorf("the meta shard has not answered for %v: this node is cut off, or the cluster has no majority", (now - s.askedAt).Round(time.Second))
	case !s.registered:
		return fmt.Errorf("this node has not registered with the cluster yet")
	case s.state != shard.Serving:
		return fmt.Errorf("this node is %v", s.state)
	}
	return nil
}
