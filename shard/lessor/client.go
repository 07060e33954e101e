package lessor

import (
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Client asks the lessor whether leases are alive, for all replicas of a node, by one question at a time. It is safe
// for concurrent use and never blocks. The node's budget for writes bounds its callers.
//
// Invariant: a caller gets the answer to a question that was sent after its call. Nothing is cached.
type Client struct {
	kv KV

	mu      sync.Mutex
	asking  bool
	waiting []caller
}

type caller struct {
	ids  []shard.LeaseID
	done func(dead []shard.LeaseID, err error)
}

// questionTimeout is longer than an election takes.
const questionTimeout = 5 * time.Second

// NewClient returns a node's client.
func NewClient(kv KV) *Client { return &Client{kv: kv} }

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
	dead := map[shard.LeaseID]bool{}
	c.ask(slices.Compact(ids), dead, func(err error) {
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
	question := shard.Command{Kind: shard.KindDeadLeases, Leases: &shard.LeaseRequest{IDs: ids[:n]}}
	c.kv.DoWith(question, router.Options{Timeout: questionTimeout}, func(encoded shard.Result, err error) {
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
