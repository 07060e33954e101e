package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// Invariant: a put with a lease takes effect only if the lease was alive after the put's revision was allocated.
//
// A lease ends in two steps. First it is marked, and is not alive from then on. Then the newest allocated
// revision E is noted, and the lease's keys are looked for once all writes up to E have their outcome. By the
// invariant every put with the lease is among these. If the lease were checked before the allocation, it could
// end in between. The put would be above E, and its key would stay forever.
//
// That check does not refuse a write with a dead lease. The leader says so in the header, and the state machine
// decides: the list with the put may not be chosen, or an earlier attempt may have taken effect.
//
// All writes of a transaction have the revision of its decision. So its coordinator checks the leases of all shares.

// putLeases are the leases that the puts of one write name.
type putLeases struct {
	then, otherwise []shard.LeaseID
	keys            []shard.LeasedKey // of these puts, in the command; nil unless namesKeys
	// namedAfter was allocated before an early question named the keys, and found the leases alive. 0: none has.
	namedAfter shard.Revision
}

// newPutLeases returns nil if the command has no lease to check.
func (s *Store) newPutLeases(q *shard.Request, c *shard.Command) *putLeases {
	then, otherwise := c.PutLeases()
	if len(then)+len(otherwise) == 0 {
		return nil
	}
	l := &putLeases{then: then, otherwise: otherwise}
	if !s.namesKeys(q, l) {
		return l
	}
	if c.Kind == shard.KindPut {
		l.keys = []shard.LeasedKey{{Lease: c.Lease, Key: c.Key}}
	}
	for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
		for i := range ops {
			if o := &ops[i]; o.StoresValue() && o.Lease != 0 {
				l.keys = append(l.keys, shard.LeasedKey{Lease: o.Lease, Key: o.Key, End: o.End})
			}
		}
	}
	return l
}

// unaskedKeysMax bounds the keys that a write names although nobody's rights are checked.
const unaskedKeysMax = 16

// namesKeys reports whether the questions of a write name its keys. The lessor needs them to check rights. It also
// looks for the keys of a small lease only under these names, so a name must be exactly the key that is stored, or a
// range that contains it.
func (s *Store) namesKeys(q *shard.Request, l *putLeases) bool {
	// The sender may have heard before this node of the cluster version, or that authentication is enabled.
	if q.User != "" || s.cfg.ChecksLeaseRights() {
		return true
	}
	return len(l.then)+len(l.otherwise) <= unaskedKeysMax && s.gate.IsActive(clusterversion.V15) &&
		!slices.ContainsFunc(l.then, sharedlease.IsID) && !slices.ContainsFunc(l.otherwise, sharedlease.IsID)
}

// askDead asks for the leases of some writes, and names their keys if all of them have these.
func (s *Store) askDead(ids []shard.LeaseID, writes []*write, done func(dead []shard.LeaseID, err error)) {
	var keys []shard.LeasedKey
	for _, w := range writes {
		if w.leases == nil {
			continue
		}
		if w.leases.keys == nil {
			s.cfg.Leases.Dead(ids, done)
			return
		}
		keys = append(keys, w.leases.keys...)
	}
	s.cfg.LeaseRights.Attaching(ids, keys, done)
}

// attachingUser returns the user who needs the right to attach keys to the leases of a write, or "". The leases of
// client.WithTTL need none: nobody can renew or revoke these, so no key locks anybody out.
func (w *write) attachingUser(q *shard.Request) string {
	l, st := w.leases, w.stream
	isGranted := func(k shard.LeasedKey) bool { return !sharedlease.IsID(k.Lease) }
	switch {
	case l == nil || !slices.ContainsFunc(l.keys, isGranted):
		return ""
	case st != nil && st.trusted:
		return q.User
	case st.rights().IsRoot():
		return ""
	}
	return st.rights().User()
}

// checkAttach lets a user's write go on if the user may write all keys that its leases have. As in etcd, that holds for
// both lists of a batch.
//
// From cluster version 16 on, the same question names the keys and finds the dead leases. It then stands for those of
// checkLeasesEarly and checkLeases, so the write takes one round trip more than one without a lease.
func (w *write) checkAttach(user string, c *shard.Command, fullNode shard.NodeID) {
	own, s := *c, w.r.store
	answered := func(err error) {
		if denied, ok := err.(*shard.DeniedError); ok && !w.stream.trusted { // else the user's node records it
			w.stream.caller.Refused(own.Kind, denied)
		}
		if err != nil {
			w.finish(shard.Response{Err: err})
			return
		}
		w.checkRoom(&own, fullNode)
	}
	w.startCall()
	if !s.gate.IsActive(clusterversion.V16) {
		s.cfg.LeaseRights.MayAttach(user, slices.Concat(w.leases.then, w.leases.otherwise), answered)
		return
	}
	newest := s.cfg.Revisions.NewestKnown()
	s.cfg.LeaseRights.AttachingAs(user, w.leases.keys, func(allAlive bool, err error) {
		if allAlive {
			w.leases.namedAfter = newest
		} else if err == nil && isUnconditional(&own) {
			err = shard.ErrLeaseNotFound
		}
		answered(err)
	})
}

// checkLeases asks once for all leases of batch, unless they are known to be alive. It notes the dead ones in the
// headers. Writes without leases wait, too, because the log has the order of revisions.
func (a *revisionAllocator) checkLeases() {
	var ids []shard.LeaseID
	for _, w := range a.batch {
		if l := w.leases; l != nil {
			ids = append(append(ids, l.then...), l.otherwise...)
		}
	}
	if len(ids) == 0 {
		a.advance()
		return
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	last := a.first + shard.Revision(revisionsOf(a.batch)) - 1
	if a.r.store.cfg.LeasesKnownAlive(ids, last) || a.earlyChecksHold(last) {
		a.leasesChecked(nil, nil)
		return
	}
	a.beginLeaseCheck()
	checked := func(dead []shard.LeaseID, err error) {
		a.overtaken = a.endLeaseCheck()
		a.leasesChecked(dead, err)
	}
	if cfg := &a.r.store.cfg; !cfg.ChecksLeaseRights() && cfg.LeaseRights.OnlyWatched(ids, last) {
		cfg.Leases.Dead(ids, checked) // the lessor gives up its lists of their keys, so later puts need not ask
		return
	}
	a.r.store.askDead(ids, a.batch, checked)
}

// earlyChecksHold reports whether all puts of batch have named their keys, and no lease has ended from then until a
// revision was allocated. A node does not remember a user's lease, so such a put would otherwise ask twice.
func (a *revisionAllocator) earlyChecksHold(last shard.Revision) bool {
	oldest := shard.MaxRevision
	for _, w := range a.batch {
		if w.leases != nil {
			oldest = min(oldest, w.leases.namedAfter)
		}
	}
	return oldest != 0 && a.r.store.cfg.LeaseRights.NoLeaseEnded(oldest, last)
}

func (a *revisionAllocator) leasesChecked(dead []shard.LeaseID, err error) {
	a.leasesErr = err
	dead = slices.Sorted(slices.Values(dead))
	isDead := func(id shard.LeaseID) bool {
		_, found := slices.BinarySearch(dead, id)
		return found
	}
	for _, w := range a.batch {
		if l := w.leases; l != nil {
			w.header.DeadLeaseInThen, w.header.DeadLeaseInElse = slices.ContainsFunc(l.then, isDead), slices.ContainsFunc(l.otherwise, isDead)
		}
	}
	a.advance()
}

// isUnconditional reports whether a dead lease among its puts is sure to refuse a command.
func isUnconditional(c *shard.Command) bool {
	return !c.Retry && (c.Kind == shard.KindPut || c.Kind == shard.KindBatch && len(c.Compares) == 0 && len(c.Else) == 0)
}

// checkLeasesEarly refuses an unconditional write with a dead lease before it takes a revision, so that a quiet
// cluster counts without gaps. checkLeases still runs, and asks again unless it knows that no lease has ended since. A
// busy shard spares itself the round trip.
func (w *write) checkLeasesEarly() {
	ids := slices.Compact(slices.Sorted(slices.Values(w.leases.then)))
	newest := w.r.store.cfg.Revisions.NewestKnown()
	w.startCall()
	w.r.store.askDead(ids, []*write{w}, func(dead []shard.LeaseID, err error) {
		switch {
		case err != nil:
			w.finish(shard.Response{Err: shard.ErrNoRevision})
		case len(dead) > 0:
			w.finish(shard.Response{Err: shard.ErrLeaseNotFound})
		default:
			if w.leases.keys != nil {
				w.leases.namedAfter = newest
			}
			w.enter()
		}
	})
}
