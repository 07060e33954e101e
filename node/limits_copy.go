package node

// The meta shard has the cluster's limits, and every node enforces a copy. Unlike the policy's it is no lease: an old limit reveals
// nothing, so a node that is cut off goes on with it. The node reads the record after the settings, and when the node that has
// changed it asks. The store has the copy, too, so that a restart does not lift the limits until the meta shard answers.

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

// limitsWaitersMax bounds the calls of Refresh that wait.
const limitsWaitersMax = 1000

// LimitsCopy is a node's copy of the cluster's limits. Its methods are safe for concurrent use and do not block.
type LimitsCopy struct {
	node    *Node
	current atomic.Pointer[limits.Set]

	mu          sync.Mutex // held while subscribers are called
	subscribers []func(*limits.Set)

	// These belong to the node's queue.
	record   *catalog.LimitsRecord // as last read
	stored   *catalog.LimitsRecord // the last that was committed to the store
	follower follower
	writer   limitsWriter
}

// newLimitsCopy loads the copy from the node's store.
func newLimitsCopy(n *Node) (*LimitsCopy, error) {
	value, err := n.cfg.Engine.LimitsCopy()
	if err != nil {
		return nil, err
	}
	record, err := catalog.DecodeLimitsRecord(value)
	if err != nil {
		return nil, fmt.Errorf("the store's copy of %w", err)
	}
	c := &LimitsCopy{node: n, record: record, stored: record}
	c.follower = follower{now: n.cfg.Env.Now, read: c.read, waitersMax: limitsWaitersMax}
	c.writer.commit = func(edit limitsEdit, done func(*catalog.LimitsRecord, error)) {
		n.maintenance.catalog.ChangeLimits(edit, func(record *catalog.LimitsRecord, err error) {
			n.queue.Submit(func() { done(record, err) })
		})
	}
	c.current.Store(record.Set)
	return c, nil
}

// Limits returns the node's copy of the cluster's limits.
func (n *Node) Limits() *LimitsCopy { return n.limits }

// Current returns the limits that the node enforces, or nil if there are none. The pointer changes only with the limits.
func (c *LimitsCopy) Current() *limits.Set { return c.current.Load() }

// Subscribe calls f with the current limits, and again after each change, one call at a time. f must neither block nor subscribe.
func (c *LimitsCopy) Subscribe(f func(*limits.Set)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribers = append(c.subscribers, f)
	f(c.Current())
}

// Change is catalog.ChangeLimits. It waits for no node's copy, not even for this one. The record that done gets may
// have later changes, too.
func (c *LimitsCopy) Change(edit func(current *limits.Set) (*limits.Set, error), done func(*catalog.LimitsRecord, error)) {
	c.node.queue.Submit(func() { c.writer.change(edit, done) })
}

// Refresh calls done, from a step, when Current and the subscribers have every change that was committed before the call.
func (c *LimitsCopy) Refresh(done func(error)) {
	c.node.queue.Submit(func() { c.follower.refresh(done) })
}

// follow is called after each read of the settings. marked says that the cluster has had limits.
func (c *LimitsCopy) follow(marked bool) {
	if marked || c.record.Sequence != 0 { // a recovery may have lost the mark and the record
		c.follower.refresh(func(error) {})
	}
}

func (c *LimitsCopy) read(_ time.Duration, done func(error)) {
	c.node.maintenance.catalog.ReadLimits(c.record, func(record *catalog.LimitsRecord, err error) {
		if err == nil {
			c.install(record)
			err = c.store()
		}
		if err != nil {
			c.node.log.Debug("limits not read", "err", err)
		}
		done(err)
	})
}

func (c *LimitsCopy) install(record *catalog.LimitsRecord) {
	unchanged := record == c.record || record.Set.Equal(c.record.Set)
	if c.record = record; unchanged {
		return
	}
	c.node.log.Info("limits applied", "prefixes", len(record.Set.Prefixes()), "users", len(record.Set.Users()))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.Store(record.Set)
	for _, f := range c.subscribers {
		f(record.Set)
	}
}

// store commits the copy to the node's store, and does not wait for the sync.
func (c *LimitsCopy) store() error {
	if c.record == c.stored {
		return nil
	}
	b := c.node.cfg.Engine.NewBatch()
	b.PutLimitsCopy(c.record.Value())
	c.stored = c.record
	return c.node.cfg.Engine.CommitSync(b, 0, func() {})
}
