package rollcall

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// Kind is the kind of a Message.
type Kind uint8

const (
	KindCall Kind = iota + 1
	KindAnswer
	// KindVoucher is an answer to no call. It has no incarnation and no number.
	KindVoucher
)

// Message is a roll call or an answer.
type Message struct {
	Kind        Kind
	Incarnation uint64         // of the node that calls
	Number      uint64         // of the call
	Revision    shard.Revision // was allocated before the message was made; 0: none is known
	Epoch       uint64         // in which the sender supports the receiver; 0: it does not
}

// IsValid reports whether a Caller could have sent the message.
func (m Message) IsValid() bool {
	known := m.Kind >= KindCall && m.Kind <= KindVoucher
	return known && (m.Kind == KindVoucher) == (m.Number == 0) && m.Revision <= shard.MaxRevision
}

// Config configures a node's Caller. None of its functions blocks, or calls the Caller.
type Config struct {
	Node        shard.NodeID
	Incarnation uint64
	Env         env.Env
	Queue       env.Queue // runs the timer
	// Send sends a message, which may be lost.
	Send func(node shard.NodeID, m Message)
	// NewestRevision returns a revision below all that are requested after the call.
	NewestRevision func() shard.Revision
	// Granted returns the epoch in which this node supports another one now, or 0.
	Granted func(node shard.NodeID) (epoch uint64)
	// Received returns the epoch in which another node probably supports this one, or 0, and the delay of its answers.
	Received func(node shard.NodeID) (epoch uint64, delay time.Duration)
}

// Caller makes and answers the roll calls of one node. It is safe for concurrent use and never blocks.
type Caller struct {
	cfg   Config
	now   func() time.Duration
	trust atomic.Int32
	due   atomic.Bool // Flush may have a call to send
	calls atomic.Uint64
	sent  atomic.Uint64 // a copy of number, which is stored before that call is sent

	mu     sync.Mutex // guards what follows
	number uint64     // of the last call
	peers  map[shard.NodeID]*peer
	wanted []*peer // get a call as soon as they may
	claims []claim
	timing bool // the timer will call widen

	lastPromises, lastRanked []Promise // the last argument and result of rankLocked
}

// claim is a leader's belief that it has no successor.
type claim struct {
	promises []Promise
	needs    moment
	done     func(confirmed bool)
	ticks    int  // that it has waited
	wide     bool // all followers are called for it
}

// moment is when a call was sent, or a time before.
type moment struct {
	number   uint64
	revision shard.Revision // was allocated by then; 0: none
}

// covers reports whether m is late enough for a claim.
func (m moment) covers(needed moment) bool {
	return m.number >= needed.number || (needed.revision != 0 && m.revision >= needed.revision)
}

// claimTicksMax is the number of ticks after which a claim fails.
const claimTicksMax = 3

// NewCaller returns a node's caller.
func NewCaller(cfg Config) *Caller {
	return &Caller{cfg: cfg, now: env.Stopwatch(cfg.Env), peers: make(map[shard.NodeID]*peer)}
}

// SetTrust applies the setting. Nodes need not agree on it, because they answer calls whatever it is.
func (c *Caller) SetTrust(t Trust) { c.trust.Store(int32(t)) }

// Trust returns what may rely on leases.
func (c *Caller) Trust() Trust { return Trust(c.trust.Load()) }

// Calls returns the number of calls that were sent. A call to two peers counts twice.
func (c *Caller) Calls() uint64 { return c.calls.Load() }

// ConfirmedRevision returns the highest revision after whose allocation the promises of a quorum are known to have been
// in force, or 0. It is shard.MaxRevision if the leader is a quorum by itself.
func (c *Caller) ConfirmedRevision(promises []Promise) (highest shard.Revision) {
	if HasQuorum(c.cfg.Node, promises, func(Promise) bool { return false }) {
		return shard.MaxRevision
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range promises {
		named := c.peerLocked(p.Node).confirmed.revision
		if named > highest && c.holdsLocked(promises, moment{c.number + 1, named}) {
			highest = named
		}
	}
	return highest
}

// Confirm finds out whether the promises of a quorum are in force now. If revision is not 0, it is enough that they were
// after its allocation. Confirm returns true if that is known already. Otherwise the caller calls Flush soon, and done
// is called once, from any goroutine.
func (c *Caller) Confirm(promises []Promise, revision shard.Revision, done func(confirmed bool)) (known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	needs := moment{c.number + 1, revision}
	if c.holdsLocked(promises, needs) {
		return true
	}
	x := claim{promises: c.rankLocked(promises), needs: needs, done: done}
	if c.isDoomedLocked(&x) {
		x.ticks = claimTicksMax // so the timer ends it
	}
	c.wantLocked(&x, c.now())
	c.claims = append(c.claims, x)
	c.startTimerLocked()
	return false
}

func (c *Caller) holdsLocked(promises []Promise, needs moment) bool {
	return HasQuorum(c.cfg.Node, promises, func(p Promise) bool { return c.peerLocked(p.Node).confirms(p, needs) })
}

// isDoomedLocked reports whether too many peers have answered that the epochs of their promises are over.
func (c *Caller) isDoomedLocked(x *claim) bool {
	return !HasQuorum(c.cfg.Node, x.promises, func(p Promise) bool {
		peer := c.peerLocked(p.Node)
		return peer.answered < x.needs.number || peer.confirms(p, x.needs)
	})
}

// Voucher returns the epoch of a voucher for a request to another node, or 0 if there is none.
func (c *Caller) Voucher(node shard.NodeID) (epoch uint64) { return c.cfg.Granted(node) }

// Vouch confirms the leaders of another node up to the newest revision that this one knows.
func (c *Caller) Vouch(node shard.NodeID) {
	m := Message{Kind: KindVoucher, Revision: c.cfg.NewestRevision()}
	if m.Epoch = c.Voucher(node); m.Epoch != 0 {
		c.cfg.Send(node, m)
	}
}

// Receive processes a message of another node.
func (c *Caller) Receive(node shard.NodeID, m Message) {
	switch {
	case m.Kind == KindCall:
		answer := m
		answer.Kind, answer.Revision = KindAnswer, max(m.Revision, c.cfg.NewestRevision())
		answer.Epoch = c.cfg.Granted(node)
		c.cfg.Send(node, answer)
		m.Number = 0 // it is the caller's, so the rest is a voucher
	case m.Kind == KindAnswer && m.Incarnation != c.cfg.Incarnation:
		return
	}
	c.mu.Lock()
	p := c.peerLocked(node)
	p.noteAnswer(m)
	c.unlockAndDecide(p)
}

// Tick is called about twice a second. It repeats the calls that claims still wait for, which may have been lost.
func (c *Caller) Tick() {
	c.mu.Lock()
	for i := range c.claims {
		c.claims[i].ticks++
		c.repeatLocked(&c.claims[i])
	}
	c.unlockAndDecide(nil)
}

// unlockAndDecide ends the claims that have an outcome, and sends the next calls. Thousands may wait between distant
// nodes, so it examines only those that a peer has just answered, if heard is not nil.
func (c *Caller) unlockAndDecide(heard *peer) {
	type outcome struct {
		done      func(bool)
		confirmed bool
	}
	outcomes := make([]outcome, 0, 32)
	c.claims = slices.DeleteFunc(c.claims, func(x claim) bool {
		answered := heard != nil && heard.hasAnswered(&x)
		confirmed := answered && c.holdsLocked(x.promises, x.needs)
		decided := confirmed || x.ticks >= claimTicksMax || (answered && c.isDoomedLocked(&x))
		if decided {
			outcomes = append(outcomes, outcome{x.done, confirmed})
		}
		return decided
	})
	if len(c.claims) == 0 {
		c.wanted = c.wanted[:0]
	}
	c.unlockAndCall()
	for _, o := range outcomes {
		o.done(o.confirmed)
	}
}
