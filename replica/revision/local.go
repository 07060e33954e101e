package revision

import (
	"sync/atomic"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// A request to the node's own oracle sends no message, but waits for a roll call. So it does not wait for an earlier
// request: the roll calls are what such requests share. One that fails or is late goes the usual way (client.go).

// The kinds of local requests, as indexes of Client.local.
const (
	confirmedRequest = iota
	arrivedRequest   // accepts a confirmation since the arrival of its writes
	localKinds
)

// localRequest is the callers that share a call of this node's oracle.
type localRequest struct {
	callers []caller
	total   int            // revisions that they need
	floor   shard.Revision // the highest of theirs
	arrival rollcall.Arrival
}

// hasOracle reports whether requests go straight to this node's oracle.
func (c *Client) hasOracle() bool {
	_, term := c.cfg.Oracle.leadingTerm()
	return term != 0
}

// Arrive implements replica.RevisionClient.
func (c *Client) Arrive(v shard.Voucher) rollcall.Arrival {
	switch calls := c.cfg.RollCalls(); {
	case calls.Trust() == rollcall.Always:
		return rollcall.Arrival{}
	case v.Epoch != 0:
		return rollcall.Vouched(v)
	default:
		return calls.Arrive()
	}
}

// AllocateArrived implements replica.RevisionClient. An arrival says nothing about the oracle of another node.
func (c *Client) AllocateArrived(n int, floor shard.Revision, a rollcall.Arrival, done func(shard.Revision, error)) {
	if c.hasOracle() {
		c.addLocal(arrivedRequest, floor, a, caller{n: n, done: done})
		return
	}
	c.add(caller{n: n, done: done})
}

// addLocal lets a caller join the next request of a kind. That is sent by a step of its own, like any other.
func (c *Client) addLocal(kind int, floor shard.Revision, arrival rollcall.Arrival, x caller) {
	c.mu.Lock()
	q := &c.local[kind]
	first, fits := len(q.callers) == 0, q.total+x.n <= shard.AllocateMax
	if !first {
		arrival = arrival.Join(q.arrival)
	}
	if fits {
		*q = localRequest{append(q.callers, x), q.total + x.n, max(q.floor, floor), arrival}
	}
	c.mu.Unlock()
	switch {
	case !fits:
		c.add(x)
	case first:
		c.cfg.Queue.Submit(func() { c.sendLocal(kind) })
	}
}

func (c *Client) sendLocal(kind int) {
	c.mu.Lock()
	q := c.local[kind]
	c.local[kind] = localRequest{}
	c.mu.Unlock()
	c.requests.Add(1)
	var ended atomic.Bool
	giveUp := func() {
		if !ended.Swap(true) {
			c.add(q.callers...)
		}
	}
	oracle := c.cfg.Oracle
	timer := c.cfg.Env.AfterFunc(oracleTimeout+c.cfg.RoundTrip.Times(2), c.cfg.Queue, giveUp)
	need := rollcall.Need{Arrival: q.arrival}
	oracle.allocate(q.total, need, q.floor, func(first shard.Revision, err error) {
		timer.Stop()
		if err != nil {
			giveUp()
		} else if !ended.Swap(true) {
			c.finishLocal(q, first)
		}
	})
	if kind == arrivedRequest && c.cfg.RoundTrip.CrossesZones() {
		// Watches need a roll call to pass these revisions in other shards. It takes no longer than the writes.
		oracle.Newest(func(shard.Revision, error) {})
	}
}

func (c *Client) finishLocal(q localRequest, first shard.Revision) {
	c.mu.Lock()
	c.noteAnswerLocked(first, q.total, c.cfg.Oracle.lastLeaseEnd())
	c.mu.Unlock()
	for _, x := range q.callers {
		x.answer(first)
		first += shard.Revision(x.n)
	}
}
