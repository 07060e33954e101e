package revision

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/standby/role"
	"github.com/kiloraft/kiloraft/shard"
)

// The record has the cluster's role. Unless that serves, the oracle allocates nothing, and the bound is the newest
// revision. So one write both fences the cluster and fixes its last revision.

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
	if stored.Role != o.record.Role && stored.Role.Mode != role.Serving && o.cfg.RoleChanges != nil {
		o.cfg.RoleChanges.Add(1)
	}
	o.record = stored
}

// allocation returns a node's own command for n revisions.
func allocation(gate *clusterversion.Gate, n int) shard.Command {
	inAnyRole := gate != nil && gate.IsActive(clusterversion.V9)
	return shard.Command{Kind: shard.KindAllocate, Limit: uint64(n), Remove: inAnyRole}
}

// refuseWrites ends the callers of a request that need revisions, and repeats it for the others. Watches must reach the
// last revision of a fenced cluster, however many writes arrive.
func (c *Client) refuseWrites(number uint64) {
	c.mu.Lock()
	if !c.inFlight(number) {
		c.mu.Unlock()
		return
	}
	writes := slices.DeleteFunc(slices.Clone(c.callers), func(x caller) bool { return x.n == 0 })
	c.callers, c.total = slices.DeleteFunc(c.callers, func(x caller) bool { return x.n > 0 }), 0
	c.newRequest()
	number = c.number
	c.mu.Unlock()
	for _, w := range writes {
		w.done(0, shard.ErrStandby)
	}
	c.send(number, 0)
}
