package lessor

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/retry"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Client asks the lessor whether leases are alive, for all replicas of a node, by one question at a time. It is safe
// for concurrent use and never blocks. The node's budget for writes bounds its callers.
//
// Invariant: a caller of Dead gets the answer to a question that was sent after its call. Only KnownAlive uses earlier answers.
type Client struct {
	// ElectionTimeout extends the timeout of a question. It is set before the first call.
	ElectionTimeout retry.ElectionTimeout

	kv        KV
	revisions Revisions // nil: no answer is kept

	questions atomic.Uint64

	mu      sync.Mutex
	asking  bool
	waiting []caller
	// aliveAfter has, for leases that were found alive, a revision that was allocated before the question was sent.
	aliveAfter map[shard.LeaseID]shard.Revision
}

// Revisions is what a node knows from the revision oracle. *revision.Client implements it.
type Revisions interface {
	// Newest returns a revision that was allocated before the call, or 0.
	Newest() shard.Revision
	// NoLeaseEnded reports whether it is known that no lease has ended between the allocations of two revisions.
	NoLeaseEnded(first, last shard.Revision) bool
}

// rememberedMax bounds the leases that a client remembers. One that is full begins anew: only leases that many puts share
// are worth remembering, and they return with their next put.
const rememberedMax = 4096

type caller struct {
	ids  []shard.LeaseID
	done func(dead []shard.LeaseID, err error)
}

// questionTimeout is longer than an election takes.
const questionTimeout = 5 * time.Second

// NewClient returns a client that remembers no answer.
func NewClient(kv KV) *Client { return &Client{kv: kv} }

// NewRememberingClient returns a node's client.
func NewRememberingClient(kv KV, revisions Revisions) *Client {
	return &Client{kv: kv, revisions: revisions, aliveAfter: map[shard.LeaseID]shard.Revision{}}
}

// Questions returns how many questions the client has sent.
func (c *Client) Questions() uint64 { return c.questions.Load() }

// KnownAlive reports, without a question, whether each of some leases was alive at or after the allocation of a revision.
// It was if an earlier question found it alive, and no lease has ended from before that question until the allocation.
func (c *Client) KnownAlive(ids []shard.LeaseID, allocated shard.Revision) bool {
	oldest := shard.MaxRevision
	c.mu.Lock()
	for _, id := range ids {
		oldest = min(oldest, c.aliveAfter[id])
	}
	c.mu.Unlock()
	return c.revisions != nil && oldest != 0 && c.revisions.NoLeaseEnded(oldest, allocated)
}

// remember notes the answer to a question that was sent after a revision was allocated.
func (c *Client) remember(ids []shard.LeaseID, dead map[shard.LeaseID]bool, after shard.Revision) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		if dead[id] {
			delete(c.aliveAfter, id)
			continue
		}
		if len(c.aliveAfter) == rememberedMax {
			clear(c.aliveAfter)
		}
		c.aliveAfter[id] = after
	}
}

// Dead passes to done those of some leases that are not alive, in the caller's order. Every other one was alive at a
// moment after the call. ids is kept until then. The only error is ErrNoRevision: the meta shard does not answer.
func (c *Client) Dead(ids []shard.LeaseID, done func(dead []shard.LeaseID, err error)) {
	c.mu.Lock()
	c.waiting = append(c.waiting, caller{ids, done})
	wasAsking := c.asking
	c.asking = true
	c.mu.Unlock()
	if !wasAsking {
		c.serveWaiting()
	}
}

func (c *Client) serveWaiting() {
	c.mu.Lock()
	callers := c.waiting
	c.waiting, c.asking = nil, len(callers) > 0
	c.mu.Unlock()
	if len(callers) == 0 {
		return
	}
	var ids []shard.LeaseID
	for _, x := range callers {
		ids = append(ids, x.ids...)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	dead := map[shard.LeaseID]bool{}
	var after shard.Revision
	if c.revisions != nil {
		after = c.revisions.Newest()
	}
	c.ask(ids, dead, func(err error) {
		if err == nil && after != 0 {
			c.remember(ids, dead, after)
		}
		for _, x := range callers {
			var own []shard.LeaseID
			for _, id := range x.ids {
				if dead[id] {
					own = append(own, id)
				}
			}
			x.done(own, err)
		}
		c.serveWaiting()
	})
}

// ask adds the dead ones of some leases to a set, by as many commands as that takes.
func (c *Client) ask(ids []shard.LeaseID, dead map[shard.LeaseID]bool, done func(error)) {
	n := min(len(ids), shard.LeaseIDsMax)
	c.questions.Add(1)
	question := shard.Command{Kind: shard.KindDeadLeases, Leases: &shard.LeaseRequest{IDs: ids[:n]}}
	options := router.Options{Timeout: c.ElectionTimeout.Extend(questionTimeout)}
	c.kv.DoWith(question, options, func(encoded shard.Result, err error) {
		res, err := decodeResult(encoded, err)
		if err != nil {
			done(shard.ErrNoRevision)
			return
		}
		for _, l := range res.Leases {
			dead[l.ID] = true
		}
		if n < len(ids) {
			c.ask(ids[n:], dead, done)
			return
		}
		done(nil)
	})
}
