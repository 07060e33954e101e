package routertest

import (
	"maps"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// lease is a lease on keys. A Cluster has no clock, so it ends only by a revoke.
type lease struct {
	ttl time.Duration
	op  shard.OpID // of the grant
}

// leasePageMax is small, so that a few leases or keys need several pages.
const leasePageMax = 3

func (c *Cluster) executeLeases(cmd *shard.Command) (res shard.LeaseResult, err error) {
	q := cmd.Leases
	describe := func(ids ...shard.LeaseID) {
		for _, id := range ids {
			res.Leases = append(res.Leases, shard.Lease{ID: id, TTL: c.leases[id].ttl, Remaining: c.leases[id].ttl})
		}
	}
	id := max(q.ID, q.From.Lease)
	if cmd.Kind == shard.KindGrant && id == 0 {
		id = shard.LeaseID(uint64(cmd.Op.Session)+cmd.Op.Sequence) & shard.MaxLeaseID
	}
	switch l, exists := c.leases[id]; {
	case cmd.Kind == shard.KindGrant && exists && l.op != cmd.Op:
		err = shard.ErrLeaseExists
	case cmd.Kind == shard.KindGrant:
		c.leases[id] = lease{max(q.TTL, shard.LeaseTTLMin), cmd.Op}
		describe(id)
	case cmd.Kind == shard.KindKeepAlive:
		describe(q.IDs...)
	case cmd.Kind == shard.KindListLeases:
		ids := slices.DeleteFunc(slices.Sorted(maps.Keys(c.leases)), func(x shard.LeaseID) bool { return x < id })
		if len(ids) > leasePageMax {
			ids, res.Next.Lease = ids[:leasePageMax], ids[leasePageMax]
		}
		describe(ids...)
	case !exists && cmd.Retry:
	case !exists:
		err = shard.ErrLeaseNotFound
	case cmd.Kind == shard.KindTimeToLive:
		describe(id)
	case cmd.Kind == shard.KindLeaseKeys:
		if res.Keys = c.leasedKeys(q.From); len(res.Keys) > leasePageMax {
			res.Keys, res.Next = res.Keys[:leasePageMax], res.Keys[leasePageMax]
		}
	case cmd.Kind == shard.KindRevoke:
		delete(c.leases, id)
		c.revision++
		for _, k := range c.leasedKeys(shard.LeasedKey{Lease: id}) {
			c.put(string(k.Key), version{revision: c.revision, op: cmd.Op, tombstone: true})
		}
	}
	return res, err
}

func (c *Cluster) leasedKeys(from shard.LeasedKey) (keys []shard.LeasedKey) {
	for _, key := range c.keys {
		if v, ok := c.read(key, shard.MaxRevision); ok && v.lease == from.Lease && key >= string(from.Key) {
			keys = append(keys, shard.LeasedKey{Lease: v.lease, Key: []byte(key)})
		}
	}
	return keys
}

func (c *Cluster) namesDeadLease(w write) bool { return w.lease != 0 && c.leases[w.lease].ttl == 0 }
