package revision

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// The record has the cluster's role. Unless that serves, the oracle allocates nothing, and the bound is the newest
// revision. So one write both fences the cluster and fixes its last revision.
//
// Invariant: only the oracle decides whether the cluster may serve a linearizable read. A replica cannot, because one
// that lags has not heard of a switchover, and may be closed up to the last revision. So a standby's oracle names its
// newest revision only to a command that asks in any role. It refuses a node's direct requests.

// assigned returns the record after an assignment.
func (r Record) assigned(a role.Assignment) Record {
	if a.Number < r.Role.Number {
		return r
	}
	return Record{
		Bound: max(r.Bound, shard.Revision(a.Revision)), Compacted: max(r.Compacted, shard.Revision(a.Floor)),
		Role: a.Role,
	}
}

// refuses reports whether the role forbids a call. A client takes the newest revision for that of a linearizable read,
// and a standby's is stale.
func (r Record) refuses(c *call) bool {
	switch {
	case r.Role.Mode == role.Serving:
		return false
	case c.kind == shard.KindAllocate:
		return c.n > 0 || (r.Role.Mode.Replays() && !c.inAnyRole)
	}
	return c.kind == shard.KindAdvanceRevision
}

// setRecord takes over what is stored. mu is held.
func (o *Oracle) setRecord(stored Record) {
	if stored.Role.Mode != role.Serving || o.record.Role.Mode != role.Serving {
		o.newest = stored.Bound
		o.noteLeaseEndLocked()
	}
	if stored.Role != o.record.Role && stored.Role.Mode != role.Serving {
		o.cfg.RoleChanges.Add(1)
	}
	o.record = stored
}

// allocation returns a node's own command for n revisions.
func allocation(n int) shard.Command {
	return shard.Command{Kind: shard.KindAllocate, Limit: uint64(n), InAnyRole: true}
}

// isRead reports whether the caller needs the revision of a linearizable read.
func (x caller) isRead() bool { return x.n == 0 && !x.inAnyRole }

// refuseForRole ends the callers of a request that the cluster's role has refused, and repeats it for the others. The
// writes go first, because a fenced cluster still serves reads, and its watches must reach its last revision however
// many writes arrive.
func (c *Client) refuseForRole(number uint64) {
	c.mu.Lock()
	if !c.inFlight(number) {
		c.mu.Unlock()
		return
	}
	isRefused := caller.isRead
	if c.total > 0 {
		isRefused = func(x caller) bool { return x.n > 0 }
	}
	refused := slices.DeleteFunc(slices.Clone(c.callers), func(x caller) bool { return !isRefused(x) })
	c.callers, c.total = slices.DeleteFunc(c.callers, isRefused), 0
	repeats := len(refused) > 0 && len(c.callers) > 0
	if repeats {
		c.newRequest()
		number = c.number
	}
	c.mu.Unlock()
	for _, x := range refused {
		x.done(0, shard.ErrStandby)
	}
	if repeats {
		c.send(number, 0)
	} else {
		c.finish(number, 0, unknownLeaseEnd, shard.ErrStandby)
	}
}
