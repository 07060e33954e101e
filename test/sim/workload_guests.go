package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// A guest is a user who writes, reads and watches at all nodes, and keeps trying after it was deleted. Its name is
// never used again. check_policy.go has what it must not achieve then.
type guest struct {
	name string
	// revokedIn is the revision of the policy with which the deletion has returned, with authentication on; 0 before.
	revokedIn uint64
	// lastVisible is not below any revision that was allocated before that. It is 0 until the oracle has named it.
	lastVisible shard.Revision
}

// guestCall is one call of a guest at a node. It does what package authn does for a real one, and ends with the node's
// incarnation.
type guestCall struct {
	guest     *guest
	node      *Node
	env       *Env
	policy    *node.PolicyCopy
	forbidden bool // it began after the guest's deletion had returned
	lost      bool
	ended     bool
	err       error // with which it has ended
}

var (
	_ policyseq.Caller = (*guestCall)(nil)

	errGuestRevoked = errors.New("the guest has lost its rights")
	errGuestStale   = errors.New("the node's copy of the policy is stale")
	errGuestNoShard = errors.New("the node does not lead the shard")
)

const guestTimeout = 3 * time.Second

// guestKeys lie in the first and the last shard. Guests only delete them, so no other workload sees a difference.
var guestKeys = [2][]byte{shard.UserKey([]byte("\x00guest")), shard.UserKey([]byte("\xffguest"))}

// guestActions are what a guest may do.
var guestActions = []func(*guestCall){
	(*guestCall).write, (*guestCall).writeAcrossShards, (*guestCall).writeOnStream, (*guestCall).revokeLease,
	(*guestCall).read, (*guestCall).watch,
}

func (g *guest) add(next *auth.Policy) error {
	return errors.Join(next.AddUser(g.name, nil, false), next.GrantRole(g.name, auth.Root))
}

func (g *guest) newCall(n *Node) *guestCall {
	return &guestCall{guest: g, node: n, env: n.env, policy: n.node.Policy(), forbidden: g.revokedIn != 0}
}

// call makes a call if the node admits it.
func (g *guest) call(n *Node, action func(*guestCall)) *guestCall {
	c := g.newCall(n)
	c.check(func() { action(c) })
	return c
}

// Recheck implements policyseq.Caller.
func (c *guestCall) Recheck() (uint64, error) {
	view, sequence, _ := c.policy.Held()
	if c.lost = c.lost || (view.Policy().Enabled && !view.Rights(c.guest.name).IsRoot()); c.lost {
		return 0, errGuestRevoked
	}
	return sequence, nil
}

// Value implements policyseq.Context.
func (c *guestCall) Value(any) any { return c }

// These implement replica.Caller.
func (c *guestCall) Rights() *auth.Rights                   { return auth.Unrestricted }
func (c *guestCall) Admitted() bool                         { return !c.lost }
func (c *guestCall) IsOperator() bool                       { return true }
func (c *guestCall) Refused(shard.Kind, *shard.DeniedError) {}
func (c *guestCall) Compacted(shard.Revision, error)        {}

func (c *guestCall) end(err error) { c.ended, c.err = true, err }

// check calls next once the node's copy is valid, unless the guest has lost its rights in it.
func (c *guestCall) check(next func()) { c.checkUntil(c.env.loop.now+guestTimeout, next) }

func (c *guestCall) checkUntil(deadline time.Duration, next func()) {
	if !c.node.Serving() || c.node.env != c.env || c.env.loop.now > deadline {
		c.end(errGuestStale)
		return
	}
	if !hasValidCopy(c.node) {
		c.env.after(5*time.Millisecond, "guest", func() { c.checkUntil(deadline, next) })
		return
	}
	if _, err := c.Recheck(); err != nil {
		c.end(err)
		return
	}
	next()
}

func (c *guestCall) write() { c.send(shard.Command{Kind: shard.KindDelete, Key: guestKeys[0]}) }

func (c *guestCall) writeAcrossShards() {
	cmd := shard.Command{Kind: shard.KindBatch,
		Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: guestKeys[1]}},
		Then:     []shard.BatchOp{{Kind: shard.KindDelete, Key: guestKeys[0]}, {Kind: shard.KindDelete, Key: guestKeys[1]}}}
	c.send(cmd)
}

// revokeLease names a lease that does not exist. Only the lessor can tell, so that error counts as an execution.
func (c *guestCall) revokeLease() {
	c.send(shard.Command{Kind: shard.KindRevoke, Leases: &shard.LeaseRequest{ID: 1<<62 - 1}})
}

// send writes as the etcd API does.
func (c *guestCall) send(cmd shard.Command) {
	options := router.Options{Timeout: guestTimeout, OnBehalfOf: c}
	c.node.node.Router().DoWith(cmd, options, func(_ shard.Result, err error) {
		if errors.Is(err, shard.ErrLeaseNotFound) {
			err = nil
		}
		c.wrote(cmd.Kind, err)
	})
}

// writeOnStream writes as a native client does, if the node leads the shard.
func (c *guestCall) writeOnStream() {
	store := c.node.store()
	for _, r := range store.Replicas() {
		state, initialized := r.State()
		if !initialized || !r.Leadership().Leading || !state.Descriptor.Span.Contains(guestKeys[0]) {
			continue
		}
		session := shard.Session(c.env.Uint64() | 1)
		stream, err := store.OpenUserStream(session, 1, c)
		if err != nil {
			break
		}
		defer stream.Close()
		cmd := shard.Command{Kind: shard.KindDelete, Key: guestKeys[0], Op: shard.OpID{Session: session, Sequence: 1}}
		target := shard.Target{Shard: state.Descriptor.ID, EpochVersion: state.Descriptor.Epoch.Version,
			Replica: r.Self(), Term: r.Leadership().Term}
		q := shard.Request{ID: 1, Target: target, Command: shard.AppendCommand(nil, &cmd)}
		stream.Execute(q, func(p shard.Response) { c.wrote(cmd.Kind, p.Err) })
		return
	}
	c.end(errGuestNoShard)
}

func (c *guestCall) wrote(kind shard.Kind, err error) {
	if err == nil {
		c.node.cluster.checker.checkGuestWrote(c, kind)
	}
	c.end(err)
}

func (c *guestCall) read() {
	span := shard.UserSpan()
	cmd := shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, Limit: 16}
	c.node.node.Router().Do(cmd, guestTimeout, func(res shard.Result, err error) {
		c.check(func() {
			for _, row := range res.Rows {
				c.node.cluster.checker.checkGuestSaw(c, row.Revision)
			}
			c.end(err)
		})
	})
}

// watch watches all keys for guestTimeout.
func (c *guestCall) watch() {
	options := router.WatchOptions{Span: shard.UserSpan(), After: c.node.store().NewestRevision()}
	w, err := c.node.node.Router().Watch(options)
	if err != nil {
		c.end(err)
		return
	}
	var receive func([]shard.Event, shard.Revision, error)
	receive = func(events []shard.Event, _ shard.Revision, err error) {
		if err != nil {
			c.end(err)
			return
		}
		c.check(func() {
			for _, e := range events {
				c.node.cluster.checker.checkGuestSaw(c, e.Revision)
			}
			w.Next(receive)
		})
	}
	w.Next(receive)
	c.env.AfterFunc(guestTimeout, c.env.NewQueue("guest"), func() { w.Cancel(errGuestStale) })
}

// revoke deletes a guest at a node.
func (p *policyWorkload) revoke(n *Node, g *guest, done func(error)) {
	var revision uint64
	edit := func(next *auth.Policy) error {
		err := next.DeleteUser(g.name)
		if revision = 0; next.Enabled {
			revision = next.Revision
		}
		return err
	}
	p.change(n, auth.Root, edit, func(err error) {
		if err == nil && revision != 0 {
			g.revokedIn = revision
			n.node.Revisions().Newest(func(newest shard.Revision, err error) {
				if err == nil {
					g.lastVisible = newest
				}
			})
		}
		done(err)
	})
}

// startGuests lets one guest after the other make calls at random nodes. The next guest replaces it in the policy, if
// its deletion has failed.
func (p *policyWorkload) startGuests() {
	c, l := p.workload.cluster, p.workload.cluster.loop
	if p.workload.stopped {
		return
	}
	g, ends := &guest{name: fmt.Sprint(guestPrefix, p.changes)}, l.now+l.between(6*time.Second, 12*time.Second)
	atSomeNode := func(step func(*Node)) {
		if n := c.nodes[l.rand.IntN(len(c.nodes))]; n.Serving() && !p.workload.stopped {
			n.env.after(0, "guest", func() { step(n) })
		}
	}
	atSomeNode(func(n *Node) { p.change(n, auth.Root, withoutGuests(g.add), func(error) {}) })
	l.After(l.between(time.Second, 3*time.Second), "revoke a guest", func() {
		atSomeNode(func(n *Node) { p.revoke(n, g, func(error) {}) })
	})
	var call func()
	call = func() {
		if l.now > ends || p.workload.stopped {
			p.startGuests()
			return
		}
		atSomeNode(func(n *Node) { g.call(n, guestActions[l.rand.IntN(len(guestActions))]) })
		l.After(l.between(0, 300*time.Millisecond), "a guest calls", call)
	}
	call()
}
