package node

// The meta shard has the cluster's users and roles, its policy. Every node checks callers against a copy. A change asks all nodes
// to refresh their copies, and returns when they have (policy_change.go). But a node that is cut off is not asked, and must not
// go on with the old policy.
//
// So with authentication on, a copy is a lease. The node reads the record every second, and the copy is valid for
// policyLease from the start of that read. The answer's arrival would not do: the process may have been paused before it. A
// change waits a little longer than that for a node that does not answer. This trusts the rates of clocks, and needs a
// clock that runs during a pause. So a copy is also stale while the node has heard of a later record (policy_heard.go).
// That alone protects writes and all that was written after a change. The lease bounds how long older data is served.
//
// With authentication off a copy never expires, so that a cluster without users pays nothing for them, neither reads nor
// availability. Therefore switching it on needs every node, and a node syncs its copy before it answers.
//
// The policy also has the revoked certificates. These depend on no lease, only on what the node has heard of
// (rpc/authn/revoked.go).
//
// A change asks only members. So a read makes a copy valid only if the node was a member before the read began:
//
//	the store has   the copy at the start
//	a copy, off     valid
//	a copy, on      stale until the first read
//	none            stale until the node has registered, and read after that
//
// A store has none if it is new, or was migrated from a cluster version without users. The other nodes may have
// switched authentication on since then.

import (
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

const (
	// policyWait is how long a change waits for a silent node. policyLease, about 3 s, ends before that even if one clock is 8 % fast
	// and the other 8 % slow.
	policyWait        = 3500 * time.Millisecond
	policyLease       = policyWait * 85 / 100
	policyInterval    = time.Second // between reads, unless the copy never expires
	policyReadTimeout = 2 * time.Second
	policyBackoff     = 100 * time.Millisecond // after a read that failed, or a node that did not answer
	// policyReadersMax bounds the calls of Read that wait.
	policyReadersMax = 10_000

	// firstTokenTTL holds until the node has read the setting, which may be far below its default.
	firstTokenTTL = time.Minute

	never time.Duration = math.MaxInt64
)

// PolicyCopy is a node's copy of the cluster's users and roles. Its methods are safe for concurrent use and do not block. Callbacks
// run as steps, and must not block either.
type PolicyCopy struct {
	node    *Node
	env     env.Env
	latest  func() time.Duration // env.UpperBound; every call of a user reads it several times
	log     *slog.Logger
	queue   env.Queue // not the node's, whose steps may wait for the disk
	catalog *catalog.Catalog
	polls   *catalog.Catalog // see poller

	heard    *policyseq.Heard
	held     atomic.Pointer[heldPolicy]
	tokenTTL atomic.Int64
	readers  atomic.Int64 // calls of Read that wait
	changers atomic.Int64 // calls of Change that are under way

	mu          sync.Mutex
	subscribers []func()

	// These belong to the queue.
	member      bool                  // a change that commits from now on asks this node
	stored      *catalog.PolicyRecord // the last that was committed to the store, or nil
	follower    follower
	catchingUp  bool               // a call of catchUp is under way
	mustConfirm bool               // somebody waits for the next read, so it is no poll
	polling     bool               // a timer will call poll
	asked       bool               // some node has asked for a refresh, so users are in use
	stale       incident.Condition // the log says that the copy is stale
	changes     []*policyChange    // that wait for their commit; the first is at it
}

// heldPolicy is immutable.
type heldPolicy struct {
	record  *catalog.PolicyRecord
	view    *auth.View
	expires time.Duration // by env.Now
}

// newPolicyCopy loads the copy from the node's store.
func newPolicyCopy(n *Node, heard *policyseq.Heard) (*PolicyCopy, error) {
	c := &PolicyCopy{node: n, env: n.cfg.Env, latest: env.UpperBound(n.cfg.Env), log: n.log, queue: n.cfg.Env.NewQueue("policy")}
	c.heard, c.catalog = heard, catalog.New(n.router, c.env, c.queue)
	c.polls = catalog.New(poller{n.router}, c.env, c.queue)
	backOff := func(next func()) { n.afterOn(c.queue, policyBackoff, next) }
	c.follower = follower{now: c.env.Now, read: c.read, backOff: backOff}
	c.setTokenTTL(firstTokenTTL)
	value, found, err := n.cfg.Engine.PolicyCopy()
	if err != nil {
		return nil, err
	}
	record, err := catalog.DecodePolicyRecord(value)
	if err != nil {
		return nil, fmt.Errorf("the store's copy of %w", err)
	}
	if found {
		c.stored, c.member = record, true
	}
	held := &heldPolicy{record: record, view: auth.NewView(record.Policy), expires: math.MinInt64}
	if c.member && !record.Policy.Enabled {
		held.expires = never
	}
	c.held.Store(held)
	return c, nil
}

// Policy returns the node's copy of the cluster's users and roles.
func (n *Node) Policy() *PolicyCopy { return n.policy }

// View returns what the node enforces, never nil. The pointer changes only with the policy. Unless valid is true the copy is stale:
// the node must neither admit a user's call nor answer one, even if the view has authentication off. View takes no lock, and reads
// the clock only while authentication is on.
func (c *PolicyCopy) View() (v *auth.View, valid bool) {
	heard := c.heard.Sequence()
	v, sequence, leased := c.Held()
	return v, leased && !policyseq.Outdated(sequence, heard)
}

// Subscribe has f called whenever View has begun to return another view, a valid one again, or one of a later record.
// A change of the policy waits for f. Nothing is called when the copy becomes stale.
func (c *PolicyCopy) Subscribe(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribers = append(c.subscribers, f)
}

// TokenTTL returns how long a token is valid after its login or last use: the setting auth.token_ttl.
func (c *PolicyCopy) TokenTTL() time.Duration { return time.Duration(c.tokenTTL.Load()) }

func (c *PolicyCopy) setTokenTTL(d time.Duration) { c.tokenTTL.Store(int64(d)) }

// Read calls done with a view that has every change that was committed before the call. View returns that one or a later one from
// then on. Read fails if the meta shard does not answer within the timeout of a request, by default 7 s.
func (c *PolicyCopy) Read(done func(*auth.View, error)) {
	if c.readers.Add(1) > policyReadersMax {
		c.readers.Add(-1)
		done(nil, shard.ErrBusy)
		return
	}
	c.queue.Submit(func() {
		c.refreshUntil(c.env.Now()+c.node.requestTimeout(), func(err error) {
			c.readers.Add(-1)
			if err != nil {
				done(nil, err)
				return
			}
			done(c.held.Load().view, nil)
		})
	})
}

// Refresh serves Peers.RefreshPolicy. done is called when the node enforces every change that was committed before the call, and
// has synced it to its store.
func (c *PolicyCopy) Refresh(cluster shard.ClusterID, id shard.NodeID, done func(error)) {
	if own := c.node.cfg.Identity; cluster != own.Cluster || id != own.Node {
		done(&shard.NotReadyError{Reason: fmt.Sprintf("another node than node %d has its address", id)})
		return
	}
	c.queue.Submit(func() {
		c.member, c.asked = true, true // the caller has found it among the members
		c.refresh(func(err error) {
			if err == nil {
				err = c.node.cfg.Engine.CommitSync(c.node.cfg.Engine.NewBatch(), 0, func() { done(nil) })
			}
			if err != nil {
				done(err)
			}
		})
	})
}

// start makes the first read, unless the node has to register before.
func (c *PolicyCopy) start() {
	if c.node.cfg.IgnorePolicy {
		return
	}
	c.queue.Submit(func() {
		if c.member {
			c.refreshOnce()
		}
	})
}

// registered is called when the meta shard has the node's record.
func (c *PolicyCopy) registered() {
	if c.node.cfg.IgnorePolicy {
		return
	}
	c.queue.Submit(func() {
		if !c.member {
			c.member = true
			c.refreshOnce()
		}
	})
}

// refresh calls done after a linearizable read that begins from now on.
func (c *PolicyCopy) refresh(done func(error)) {
	c.mustConfirm = true
	c.follower.refresh(done)
}

// refreshOnce repeats a read until it succeeds.
func (c *PolicyCopy) refreshOnce() {
	c.refresh(func(err error) {
		if err != nil {
			c.node.afterOn(c.queue, policyBackoff, c.refreshOnce)
		}
	})
}

// refreshUntil is refresh, and repeats a read that fails before the deadline.
func (c *PolicyCopy) refreshUntil(deadline time.Duration, done func(error)) {
	c.refresh(func(err error) {
		if err != nil && c.env.Now() < deadline {
			c.refreshUntil(deadline, done)
			return
		}
		done(err)
	})
}

// read lets a poll only renew a valid copy. Another record may be an earlier one, so it is read again.
func (c *PolicyCopy) read(began time.Duration, done func(error)) {
	member, known, reader := c.member, c.held.Load().record, c.polls
	if _, _, leased := c.Held(); c.mustConfirm || !leased {
		reader, c.mustConfirm = c.catalog, false
	}
	reader.ReadPolicy(known, policyReadTimeout, func(record *catalog.PolicyRecord, err error) {
		if err == nil && reader == c.polls && record != known {
			c.refresh(func(error) {})
			done(nil)
			return
		}
		if err == nil {
			c.install(record, leaseEnd(record, began, member))
			if member {
				err = c.store(record)
			}
		}
		if err != nil {
			c.logFailedRead(err)
		}
		c.pollLater()
		done(err)
		c.catchUp() // authentication may have been switched on
	})
}

func (c *PolicyCopy) logFailedRead(err error) {
	if view, _, leased := c.Held(); leased || !view.Policy().Enabled || c.stale.Active() {
		c.log.Debug("users and roles not read", "err", err)
		return
	}
	c.log.Warn("cannot refresh permissions from the meta shard; rejecting requests from authenticated users",
		"err", err, c.stale.Begin(c.node.clock(), 0))
}

// leaseEnd returns when a copy expires that was read from began on.
func leaseEnd(record *catalog.PolicyRecord, began time.Duration, member bool) time.Duration {
	switch {
	case !member:
		return math.MinInt64
	case record.Policy.Enabled:
		return began + policyLease
	}
	return never
}

func (c *PolicyCopy) install(record *catalog.PolicyRecord, expires time.Duration) {
	old := c.held.Load()
	next := &heldPolicy{record: record, view: old.view, expires: expires}
	if !record.HasPolicyOf(old.record) {
		next.view = auth.NewView(record.Policy)
		c.log.Info("users and roles applied", "revision", record.Policy.Revision, "authentication", record.Policy.Enabled)
	}
	c.held.Store(next)
	c.heard.Raise(record.Sequence)
	if c.stale.Active() && c.env.Now() < expires {
		c.log.Info("refreshed permissions; accepting requests from authenticated users again", c.stale.End(c.env.Now()))
	}
	// The clock is read after the store, so whoever has found the old copy stale is told.
	if record == old.record && c.env.Now()+env.UpperBoundSlack < old.expires {
		return
	}
	c.mu.Lock()
	subscribers := c.subscribers
	c.mu.Unlock()
	for _, f := range subscribers {
		f()
	}
}

// store commits the copy to the node's store, and does not wait for the sync.
func (c *PolicyCopy) store(record *catalog.PolicyRecord) error {
	if record == c.stored {
		return nil
	}
	b := c.node.cfg.Engine.NewBatch()
	b.PutPolicyCopy(record.Value())
	c.stored = record
	return c.node.cfg.Engine.CommitSync(b, 0, func() {})
}

// pollLater arranges for the next periodic read. With authentication off those only catch up with a change that could not
// reach this node. A cluster that has never had users makes none.
func (c *PolicyCopy) pollLater() {
	record := c.held.Load().record
	if c.polling || record.Sequence == 0 && !c.asked {
		return
	}
	c.polling = true
	c.node.afterOn(c.queue, env.UntilNext(c.env, policyInterval), c.poll)
}

func (c *PolicyCopy) poll() {
	c.polling = false
	c.pollLater()
	if c.held.Load().expires != never || c.env.Now()%addressesInterval < policyInterval {
		c.follower.refresh(func(error) {})
	}
}
