package revision

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// KV executes one command on the shard that it belongs to. *router.Router implements it.
type KV interface {
	Do(cmd shard.Command, timeout time.Duration, done func(shard.Result, error)) (cancel func())
}

// ClientConfig configures a node's Client.
type ClientConfig struct {
	Env       env.Env
	Queue     env.Queue      // runs the steps that send requests and time out
	KV        KV             // reaches the meta shard's leader, wherever it is
	Oracle    *Oracle        // this node's
	Datagrams DatagramSender // reaches the oracles of other nodes
	// MetaLeader returns the node that leads the meta shard as far as the router knows, or 0. It is asked if this node has no
	// replica of the meta shard.
	MetaLeader func() shard.NodeID
	// Timeout bounds how long writes wait for a revision, from their request or from the last
	// change of the meta shard's leader. The default of 5 s is longer than an election takes.
	Timeout time.Duration
	// ElectionTimeout extends the default of Timeout.
	ElectionTimeout retry.ElectionTimeout
	// RoundTrip extends the waits for the oracle.
	RoundTrip *retry.RoundTrip
	// RollCalls returns the node's caller.
	RollCalls func() *rollcall.Caller
}

const (
	defaultTimeout = 5 * time.Second
	// oracleTimeout is how long the oracle that this node knows may take, besides two round trips: the
	// request's, and its own to a majority. After that, the router has to find the leader of the meta shard.
	oracleTimeout = 250 * time.Millisecond
	// A new leader refuses requests until it has applied its first entry. For leaderStartMax and two round
	// trips after a change they are repeated every refusedPause.
	leaderStartMax = 200 * time.Millisecond
	refusedPause   = 2 * time.Millisecond
	// callersCapMax is the largest capacity that an idle client keeps in callers.
	callersCapMax = 1024
)

// Client allocates revisions for all replicas of a node. It sends one request at a time to another node's oracle. It is
// safe for concurrent use and never blocks.
type Client struct {
	cfg ClientConfig

	mu      sync.Mutex // guards what follows
	state   clientState
	waiting []caller // for the next request, in the order of their calls
	// The last request. It is in flight in the states askingOracle and askingRouter. Answers with
	// another number are ignored.
	number      uint64
	callers     []caller
	total       int // revisions that callers need
	timeout     env.Timer
	leader      shard.ReplicaID // of the meta shard, as this node's replica knows; 0: unknown
	leaderSince time.Duration
	leaseEnds   leaseEnds
	local       [localKinds]localRequest // the next ones to this node's oracle (local.go)

	pacer pacer // of other nodes' requests

	newest              atomic.Uint64
	requests, allocated atomic.Uint64

	beginStep func() // begin
}

type clientState int

const (
	idle clientState = iota
	// scheduled: begin is queued, or will be when the last callers have their revisions.
	scheduled
	// askingOracle: the oracle on the node with the meta shard's leader is asked, as far as this
	// node knows the leader.
	askingOracle
	// askingRouter: the oracle is asked by a command, for which the router finds the leader.
	askingRouter
)

// caller is one call that waits for the oracle.
type caller struct {
	n    int // revisions that it needs
	done func(shard.Revision, error)
	// inAnyRole accepts the newest revision of a standby, which is too old for a linearizable read (standby.go).
	inAnyRole bool
}

// answer gives the caller the first of its revisions, or the newest revision if it needs none. next is the revision
// after those of earlier callers.
func (x *caller) answer(next shard.Revision) {
	if x.n == 0 {
		x.done(next-1, nil)
		return
	}
	x.done(next, nil)
}

var _ replica.RevisionClient = (*Client)(nil)

// NewClient returns a node's client.
func NewClient(cfg ClientConfig) *Client {
	require.Fields(cfg)
	if cfg.Timeout <= 0 {
		cfg.Timeout = cfg.ElectionTimeout.Extend(defaultTimeout)
	}
	// Numbers begin at random, so an answer to a request from before a restart is not taken
	// for an answer to this client.
	c := &Client{cfg: cfg, number: cfg.Env.Uint64() >> 1}
	c.beginStep = c.begin
	c.pacer = pacer{env: cfg.Env, queue: cfg.Queue, serve: c.serveRemote}
	return c
}

// NewestKnown implements replica.RevisionClient.
func (c *Client) NewestKnown() shard.Revision { return shard.Revision(c.newest.Load()) }

// Allocations returns how many requests this node has sent, and how many revisions it got.
func (c *Client) Allocations() (requests, revisions uint64) {
	return c.requests.Load(), c.allocated.Load()
}

// Allocate implements replica.RevisionClient. n is from 1 to shard.AllocateMax. The error is ErrNoRevision or
// ErrStandby. If two callers share a request, the earlier one gets the smaller revisions.
func (c *Client) Allocate(n int, done func(first shard.Revision, err error)) {
	if n < 1 {
		panic(fmt.Sprintf("revision: allocation of %d revisions", n))
	}
	c.ask(caller{n: n, done: done})
}

// Newest implements replica.RevisionClient. The answer is the revision of a linearizable read, so a standby refuses.
func (c *Client) Newest(done func(newest shard.Revision, err error)) { c.ask(caller{done: done}) }

// Confirm implements replica.RevisionClient. It shares its request with the callers of Newest and Allocate.
func (c *Client) Confirm(done func(error)) {
	c.Newest(func(_ shard.Revision, err error) { done(err) })
}

// ask passes a caller to the oracle, which is then confirmed.
func (c *Client) ask(x caller) {
	if c.hasOracle() {
		c.addLocal(confirmedRequest, 0, rollcall.Arrival{}, x)
	} else {
		c.add(x)
	}
}

// add lets callers wait for the next request.
func (c *Client) add(callers ...caller) {
	c.mu.Lock()
	c.waiting = append(c.waiting, callers...)
	wasIdle := c.state == idle
	if wasIdle {
		c.state = scheduled
	}
	c.mu.Unlock()
	if wasIdle {
		c.cfg.Queue.Submit(c.beginStep)
	}
}

// IsAllocated implements replica.RevisionClient. It reports whether r was allocated, or was
// skipped and never will be. If this node does not know, it asks for the newest revision. All
// callers that wait share one question, which is confirmed like an allocation.
func (c *Client) IsAllocated(r shard.Revision, done func(allocated bool, err error)) {
	if r <= c.NewestKnown() {
		done(true, nil)
		return
	}
	c.ask(caller{inAnyRole: true, done: func(newest shard.Revision, err error) { done(err == nil && r <= newest, err) }})
}

// Compact implements replica.RevisionClient. If r was compacted before, it asks how far.
func (c *Client) Compact(r shard.Revision, done func(compacted shard.Revision, err error)) {
	answered := func(res shard.Result, err error) {
		var revisions shard.Revisions
		if err == nil {
			revisions, err = res.Revisions()
		}
		done(revisions.Compacted, err)
	}
	c.cfg.KV.Do(shard.Command{Kind: shard.KindCompact, Revision: r, ByRetention: true}, c.cfg.Timeout, func(res shard.Result, err error) {
		if errors.Is(err, shard.ErrCompacted) {
			c.cfg.KV.Do(allocation(0), c.cfg.Timeout, answered)
			return
		}
		answered(res, err)
	})
}

// begin sends the next request, if there are waiting callers. It is a step of its own, so that all
// writes in one frame of a KV client share a request: they call Allocate one after the other.
func (c *Client) begin() {
	c.mu.Lock()
	if len(c.waiting) == 0 {
		c.state = idle
		c.mu.Unlock()
		return
	}
	c.takeWaiting()
	number, n := c.number, c.total
	c.mu.Unlock()
	c.send(number, n)
}

// MetaLeaderChanged is called when this node's replica of the meta shard follows another leader, or
// leads itself. The request in flight is sent again at once: the leader that was asked may be
// silent, and the router would wait for it longer than the election took.
func (c *Client) MetaLeaderChanged(leader shard.ReplicaID) {
	c.mu.Lock()
	if leader != c.leader {
		c.leader, c.leaderSince = leader, c.cfg.Env.Now()
	}
	c.mu.Unlock()
	c.cfg.Queue.Submit(c.repeat)
}

// repeat makes the request in flight a new one for the same callers. It has another number, so a late
// refusal of the old one does not end it.
func (c *Client) repeat() {
	c.mu.Lock()
	if !c.inFlight(c.number) {
		c.mu.Unlock()
		return
	}
	if c.timeout != nil {
		c.timeout.Stop()
	}
	c.newRequest()
	number, n := c.number, c.total
	c.mu.Unlock()
	c.send(number, n)
}

// newRequest gives the request for c.callers a number. mu is held.
func (c *Client) newRequest() {
	c.number++
	c.state = askingOracle
}

func (c *Client) send(number uint64, n int) {
	c.requests.Add(1)
	c.startTimer(number, oracleTimeout+c.cfg.RoundTrip.Times(2), func() { c.askRouter(number, n) })
	if !c.askOracle(number, n) {
		c.askRouter(number, n)
	}
}

// takeWaiting makes the next request, for as many of the waiting callers as one request may
// serve. mu is held.
func (c *Client) takeWaiting() {
	i, total := 0, 0
	for i < len(c.waiting) && (i == 0 || total+c.waiting[i].n <= shard.AllocateMax) {
		total += c.waiting[i].n
		i++
	}
	c.callers = append(c.callers[:0], c.waiting[:i]...)
	c.waiting = removeFirst(c.waiting, i)
	c.total = total
	c.newRequest()
}

// removeFirst removes the first n elements and keeps the slice's memory.
func removeFirst[T any](s []T, n int) []T {
	rest := copy(s, s[n:])
	clear(s[rest:])
	return s[:rest]
}

// inFlight reports whether the request with the given number still waits for its answer.
// mu is held.
func (c *Client) inFlight(number uint64) bool {
	return c.number == number && (c.state == askingOracle || c.state == askingRouter)
}

// startTimer replaces the timer of a request, if it is still in flight.
func (c *Client) startTimer(number uint64, after time.Duration, step func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inFlight(number) {
		if c.timeout != nil {
			c.timeout.Stop()
		}
		c.timeout = c.cfg.Env.AfterFunc(after, c.cfg.Queue, step)
	}
}

// askOracle sends a request to the oracle on the node with the meta shard's leader. It returns false if
// this node does not know the leader.
func (c *Client) askOracle(number uint64, n int) bool {
	var l raftgroup.Leadership
	if meta, here := c.cfg.Oracle.cfg.Meta(); here {
		l = meta.Leadership()
	} else {
		l.Node = c.cfg.MetaLeader()
	}
	switch {
	case l.Leading:
		c.cfg.Oracle.allocate(n, rollcall.Need{}, 0, func(first shard.Revision, err error) {
			if err != nil {
				first = 0
			}
			c.oracleAnswered(number, first, c.cfg.Oracle.lastLeaseEnd())
		})
		return true
	case l.Node == 0:
		return false
	}
	return c.askRemote(l.Node, number, n)
}

// oracleAnswered handles the answer of an oracle, which is 0 if it has refused the request.
func (c *Client) oracleAnswered(number uint64, first, leaseEnd shard.Revision) {
	if first > 0 && first <= shard.MaxRevision-shard.AllocateMax {
		c.finish(number, first, leaseEnd, nil)
		return
	}
	c.mu.Lock()
	refused := c.number == number && c.state == askingOracle
	n := c.total
	starting := c.leader != 0 && c.cfg.Env.Now()-c.leaderSince < leaderStartMax+c.cfg.RoundTrip.Times(2)
	c.mu.Unlock()
	switch {
	case !refused:
	case starting:
		c.startTimer(number, refusedPause, c.repeat)
	default:
		c.askRouter(number, n)
	}
}

// askRouter sends a request as a command, if the oracle has not answered it.
func (c *Client) askRouter(number uint64, n int) {
	c.mu.Lock()
	unanswered := c.number == number && c.state == askingOracle
	if unanswered {
		c.state = askingRouter
	}
	command := allocation(n)
	command.InAnyRole = !slices.ContainsFunc(c.callers, caller.isRead)
	c.mu.Unlock()
	if !unanswered {
		return
	}
	c.startTimer(number, c.cfg.Timeout, func() { c.finish(number, 0, unknownLeaseEnd, shard.ErrNoRevision) })
	c.cfg.KV.Do(command, c.cfg.Timeout, func(res shard.Result, err error) {
		if errors.Is(err, shard.ErrStandby) {
			c.refuseForRole(number)
			return
		}
		if err == nil && res.Count != uint64(n) {
			err = shard.ErrMalformed
		}
		c.finish(number, res.Revision+1-shard.Revision(n), unknownLeaseEnd, err)
	})
}

// finish gives the callers of a request their revisions, and schedules the next request.
// It ignores requests that are not in flight: their callers have an answer.
func (c *Client) finish(number uint64, first, leaseEnd shard.Revision, err error) {
	c.mu.Lock()
	if !c.inFlight(number) {
		c.mu.Unlock()
		return
	}
	c.state = scheduled
	if c.timeout != nil {
		c.timeout.Stop()
		c.timeout = nil
	}
	callers, n := c.callers, c.total
	c.callers = nil
	if err == nil {
		c.noteAnswerLocked(first, n, leaseEnd)
	}
	c.mu.Unlock()
	for i := range callers {
		if err != nil {
			callers[i].done(0, shard.ErrNoRevision)
			continue
		}
		callers[i].answer(first)
		first += shard.Revision(callers[i].n)
	}
	clear(callers)
	c.mu.Lock()
	if cap(callers) <= callersCapMax {
		c.callers = callers[:0]
	}
	c.mu.Unlock()
	c.cfg.Queue.Submit(c.beginStep)
}

// noteAnswerLocked keeps what an answer says about the newest revision. Answers may overtake each other.
func (c *Client) noteAnswerLocked(first shard.Revision, n int, leaseEnd shard.Revision) {
	c.allocated.Add(uint64(n))
	if last := first + shard.Revision(n) - 1; last >= c.NewestKnown() {
		c.leaseEnds = leaseEnds{last: leaseEnd, asOf: last}
		c.newest.Store(uint64(last))
	}
}
