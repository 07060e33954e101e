package sim

import (
	"errors"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// All clients share a few leases, and any put may name one of them. So keys move between leases, and puts race
// the ends. A lease stays in its slot after its end, until a grant replaces it. One that is replaced while it
// is alive expires.
const leaseSlots = 3

// randomLease returns the lease for a put, or 0.
func (w *Workload) randomLease() shard.LeaseID {
	l := w.cluster.loop
	if w.cfg.LeaseInterval == 0 || l.rand.IntN(4) > 0 {
		return 0
	}
	return w.leases[l.rand.IntN(leaseSlots)]
}

// recordLeaseDelete adds a delete by the end of a lease to the history. It has no client, and never returns.
func (w *Workload) recordLeaseDelete(key string, rev shard.Revision) {
	w.wide.noteDelete(w.cluster.shardOf([]byte(key)), rev)
	w.history.Begin(&Op{Kind: shard.KindDelete, Key: key, Revision: rev, Shard: w.cluster.shardOf([]byte(key)), Time: w.cluster.loop.now})
}

// scheduleLeaseOp runs random commands about leases, one after the other.
func (wc *workloadClient) scheduleLeaseOp() {
	w, l := wc.workload, wc.workload.cluster.loop
	wc.env.after(l.between(0, w.cfg.LeaseInterval), "think", func() {
		slot := l.rand.IntN(leaseSlots)
		switch id, kind := w.leases[slot], l.rand.IntN(8); {
		case w.stopped:
		case wc.runsWideLease():
			wc.runWideLease(slot)
		case id == 0 || kind == 0 && slot > 0:
			wc.grant(slot, 0)
		case kind < 5 && slot > 0: // the first slot's lease lives as long as it is kept alive
			wc.revoke(slot, id)
		default:
			wc.keepAlive(slot, id)
		}
	})
}

// doLease runs a command about one lease. finish gets the lease of the answer, if that has one.
func (wc *workloadClient) doLease(kind shard.Kind, q shard.LeaseRequest, finish func(shard.Lease, error)) {
	wc.doLeaseWith(kind, q, router.Options{Timeout: wc.timeoutMax}, finish)
}

func (wc *workloadClient) doLeaseWith(kind shard.Kind, q shard.LeaseRequest, o router.Options,
	finish func(shard.Lease, error)) {
	c := wc.workload.cluster
	sent := c.loop.fastestNow()
	wc.do(shard.Command{Kind: kind, Leases: &q}, o, 0, func(encoded shard.Result, err error) {
		var lease shard.Lease
		if err == nil && kind != shard.KindRevoke {
			res, err := shard.DecodeLeaseResult(encoded.Value)
			if err != nil || len(res.Leases) != 1 {
				c.checker.Fail("a command of kind %d about one lease returned %+v, %v", kind, res, err)
				return
			}
			lease = res.Leases[0]
		}
		if err == nil && kind == shard.KindGrant {
			c.checker.check(c.checker.writes.leases.granted(lease.ID, sent))
		}
		c.trace.Detail(c.loop.now, wc.env.name, "command of kind %d about lease %v %v: %+v, %v", kind, q.ID, q.IDs, lease, err)
		finish(lease, err)
	})
}

func (wc *workloadClient) grant(slot int, id shard.LeaseID) {
	w := wc.workload
	wc.doLease(shard.KindGrant, shard.LeaseRequest{ID: id, TTL: shard.LeaseTTLMin}, func(lease shard.Lease, err error) {
		if err == nil {
			w.leases[slot] = lease.ID
			if len(w.cluster.checker.writes.leases.lives[lease.ID]) == 0 {
				w.cluster.checker.Fail("the grant of lease %v was acknowledged and is in no log", lease.ID)
			}
		}
		wc.scheduleLeaseOp()
	})
}

// grantAgain replaces a lease that has ended, in half of the cases by one with the same ID.
func (wc *workloadClient) grantAgain(slot int, id shard.LeaseID) {
	if wc.workload.cluster.loop.rand.IntN(2) == 0 {
		id = 0
	}
	wc.grant(slot, id)
}

func (wc *workloadClient) revoke(slot int, id shard.LeaseID) {
	ck, sent := wc.workload.cluster.checker, wc.workload.cluster.loop.fastestNow()
	log := &ck.writes.leases
	log.revokes[id]++
	wc.doLease(shard.KindRevoke, shard.LeaseRequest{ID: id}, func(_ shard.Lease, err error) {
		if classify(err) != undetermined {
			log.revokes[id]--
		}
		switch {
		case err == nil:
			ck.check(log.revoked(id, sent))
		case errors.Is(err, shard.ErrLeaseNotFound):
			ck.check(log.notFound(id))
		}
		wc.grantAgain(slot, id)
	})
}

func (wc *workloadClient) keepAlive(slot int, id shard.LeaseID) {
	wc.renew(id, func(gone bool) {
		if gone {
			wc.grantAgain(slot, id)
			return
		}
		wc.scheduleLeaseOp()
	})
}

// renew sends one keep-alive, and checks its result.
func (wc *workloadClient) renew(id shard.LeaseID, then func(gone bool)) {
	ck, sent := wc.workload.cluster.checker, wc.workload.cluster.loop.fastestNow()
	wc.doLease(shard.KindKeepAlive, shard.LeaseRequest{IDs: []shard.LeaseID{id}}, func(lease shard.Lease, err error) {
		switch {
		case err != nil: // it promises nothing
		case lease.TTL == 0:
			ck.check(ck.writes.leases.notFound(id))
		default:
			ck.check(ck.writes.leases.keptAlive(id, sent))
		}
		then(err == nil && lease.TTL == 0)
	})
}
