package lessor

import (
	"cmp"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// serve carries out a request after the leadership was confirmed for it. A request that has to wait for the write of a
// record is served again afterwards.
func (t *term) serve(q *request) {
	if t.standby {
		t.fail(q, shard.ErrStandby)
		return
	}
	if t.suspendIfRestoring(); t.suspended {
		t.fail(q, shard.ErrRestoring)
		return
	}
	switch q.kind {
	case shard.KindGrant:
		t.grant(q)
	case shard.KindRevoke:
		t.revoke(q)
	case shard.KindKeepAlive:
		t.keepAlive(q)
	case shard.KindTimeToLive:
		t.timeToLive(q)
	case shard.KindLeaseKeys:
		t.listKeys(q)
	case shard.KindListLeases:
		t.listLeases(q)
	case shard.KindDeadLeases:
		t.listDead(q)
	case shard.KindAttaching:
		t.admitAttach(q, func() { t.listAttaching(q) })
	case shard.KindMayAttach:
		t.admitAttach(q, func() { t.answer(q, shard.LeaseResult{}) })
	case shard.KindEndOrphans:
		t.endOrphans(q)
	default:
		t.fail(q, &shard.InvalidError{Field: "command", Reason: "is not for the lessor"})
	}
}

func (t *term) grant(q *request) {
	owner, err := t.ownerOfGrant(q)
	if err = cmp.Or(err, t.protectShared(q, q.ID)); err != nil {
		t.fail(q, err)
		return
	}
	id := q.ID
	if id == 0 {
		id = t.chooseID(q, owner)
	}
	l := t.leases[id]
	if l == nil {
		if len(t.leases) >= t.cfg.LeasesMax {
			t.fail(q, shard.ErrTooManyLeases)
			return
		}
		l = t.add(record{id: id, ttl: t.grantedTTL(q), clock: t.clock.at(t.cfg.Env.Now()), op: q.op, owner: owner})
		if rights, _ := t.rights(q); rights != nil && !rights.IsRoot() && !sharedlease.IsID(id) {
			l.verdicts.add(verdict{rights, findingAllowed})
		}
		if q.ID == 0 && !l.isShared() {
			t.beginCandidates(l)
		}
		t.save(l, stateGranting)
		t.stats.granted.Add(1)
		q.changed = true
	}
	switch {
	case l.state == stateGranting:
		l.waiting = append(l.waiting, q)
	case !l.grantedBy(q, owner):
		t.fail(q, shard.ErrLeaseExists)
	default:
		now := t.cfg.Env.Now()
		granted := l.describe(now)
		if !q.changed && !l.renewed { // the deadline counts from the commit, but a new leader's from the proposal
			granted.Remaining = min(granted.Remaining, max(l.ttl-(t.clock.at(now)-l.clock), 0))
		}
		t.answer(q, shard.LeaseResult{Leases: []shard.Lease{granted}})
	}
}

// grantedTTL raises a TTL that would not outlast a failover: clients give a lease up when a renewal takes too long.
// Shared leases have no holder, and imports name an ID and need the TTL that they ask for.
func (t *term) grantedTTL(q *request) time.Duration {
	ttl := max(q.TTL, shard.LeaseTTLMin)
	if q.ID != 0 || sharedlease.IsOperation(q.op) {
		return ttl
	}
	return max(ttl, (2 * t.cfg.ElectionTimeout()).Round(time.Second))
}

func (t *term) revoke(q *request) {
	l := t.leases[q.ID]
	var err error
	if l != nil && l.state != stateEnding { // else the revoke only waits
		err = t.authorize(q, l)
	}
	switch {
	case err == errChecking:
		t.awaitChecks(q)
	case err != nil:
		t.fail(q, err)
	case l == nil && q.retry:
		t.answer(q, revoked(revisionLost))
	case l == nil:
		t.fail(q, shard.ErrLeaseNotFound)
	case l.state == stateGranting || l.state == stateRenewing || l.state == stateCheckpointing:
		l.waiting = append(l.waiting, q)
	default:
		if l.state == stateAlive {
			t.save(l, stateMarking)
			t.stats.revoked.Add(1)
		}
		q.changed = true
		l.revokes = append(l.revokes, q)
	}
}

// keepAlive renews each lease once, however often the request waits. Otherwise, on a slow disk, checkpoints of the leases
// that were renewed first could let it wait forever. If a lease is refused the request fails, after the others
// were renewed.
func (t *term) keepAlive(q *request) {
	now := t.cfg.Env.Now()
	if q.renewed == nil {
		q.renewed = make([]shard.Lease, len(q.IDs))
	}
	var saving *lease // the last one whose record is being written
	var refusal error
	checking := false
	for i, id := range q.IDs {
		q.renewed[i].ID = id
		l := t.leases[id]
		if q.renewed[i].TTL != 0 || !l.alive() {
			continue
		}
		switch err := t.authorize(q, l); {
		case err == errChecking:
			checking = true
		case err != nil:
			refusal = cmp.Or(refusal, err)
		case l.state != stateAlive:
			saving = l
		case !l.renewed && !t.isCoveredByGrant(l, now):
			t.save(l, stateRenewing)
			saving = l
		default:
			t.extend(l, now)
			q.renewed[i] = l.describe(now)
		}
	}
	switch {
	case saving != nil:
		saving.waiting = append(saving.waiting, q)
	case checking:
		t.awaitChecks(q)
	case refusal != nil:
		t.fail(q, refusal)
	default:
		t.stats.keepAlives.Add(uint64(len(q.IDs)))
		t.answer(q, shard.LeaseResult{Leases: q.renewed})
	}
}

func (t *term) timeToLive(q *request) {
	if l := t.leases[q.ID]; l.alive() {
		t.answer(q, shard.LeaseResult{Leases: []shard.Lease{l.describe(t.cfg.Env.Now())}})
		return
	}
	t.fail(q, shard.ErrLeaseNotFound)
}

// listDead never waits: the end of a lease waits for the writes that ask.
func (t *term) listDead(q *request) {
	var res shard.LeaseResult
	for _, id := range q.IDs {
		if l := t.leases[id]; l.alive() {
			t.noteAttaching(l, shard.KeyRange{})
		} else {
			res.Leases = append(res.Leases, shard.Lease{ID: id})
		}
	}
	t.answer(q, res)
}

// listAttaching is listDead for puts that name their keys. It also lists the living leases that must not be remembered.
func (t *term) listAttaching(q *request) {
	var res shard.LeaseResult
	for _, k := range q.Keys {
		listed := shard.Lease{ID: k.Lease}
		if l := t.leases[k.Lease]; l.alive() {
			if watched := t.noteAttaching(l, shard.KeyRange{Start: k.Key, End: k.End}); !watched {
				continue
			}
			listed.TTL = l.ttl
		}
		if n := len(res.Leases); n == 0 || res.Leases[n-1] != listed {
			res.Leases = append(res.Leases, listed)
		}
	}
	t.answer(q, res)
}

// endOrphans gives each unknown ID a lease that is ending. It needs no record: the next leader is told again.
func (t *term) endOrphans(q *request) {
	for _, id := range q.IDs {
		if id != 0 && t.leases[id] == nil && len(t.leases) < t.cfg.LeasesMax {
			t.beginEnd(t.add(record{id: id, ending: true}))
		}
	}
	t.answer(q, shard.LeaseResult{})
}

// pagesMax bounds the pages of leases or keys that are read at the same time.
const pagesMax = 4

// beginPage counts a page, or refuses its request.
func (t *term) beginPage(q *request) bool {
	if t.pages == pagesMax {
		t.fail(q, shard.ErrBusy)
		return false
	}
	t.pages++
	return true
}

// listLeases takes the order of the IDs from the records.
func (t *term) listLeases(q *request) {
	if !t.beginPage(q) {
		return
	}
	t.readRecords(q.From.Lease, func(page []record, next shard.LeaseID, err error) {
		if err != nil {
			t.pages--
			t.fail(q, err)
			return
		}
		res, now := shard.LeaseResult{Next: shard.LeasedKey{Lease: next}}, t.cfg.Env.Now()
		for i := range page {
			if l := t.leases[page[i].id]; l != nil && l.state != stateGranting {
				res.Leases = append(res.Leases, l.describe(now))
			}
		}
		t.checkReadable(q, res.Leases, func(err error) {
			if t.pages--; err != nil {
				t.fail(q, err)
				return
			}
			t.answer(q, res)
		})
	})
}

func (t *term) listKeys(q *request) {
	l := t.leases[q.From.Lease]
	if !l.alive() {
		t.fail(q, shard.ErrLeaseNotFound)
		return
	}
	t.readKeys(q, q.From, func(p *page) {
		if err := t.requireReadable(q, p); err != nil {
			t.fail(q, err)
			return
		}
		t.answer(q, shard.LeaseResult{Keys: p.keys, Next: p.next})
	})
}

// readKeys passes a complete page of one lease's keys to done, or fails the request. No put that was acknowledged
// before the request is above the revision of its confirmation.
func (t *term) readKeys(q *request, from shard.LeasedKey, done func(*page)) {
	if !t.beginPage(q) {
		return
	}
	t.find(shard.LeaseRequest{IDs: []shard.LeaseID{from.Lease}, From: from, Closed: q.newest}, func(p *page) {
		if t.pages--; !p.complete() {
			t.fail(q, shard.ErrUnavailable)
			return
		}
		done(p)
	})
}
