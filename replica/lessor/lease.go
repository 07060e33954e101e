package lessor

import (
	"container/list"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// lease is a record, with what only the leader knows.
type lease struct {
	record
	state    leaseState
	deadline alarm         // on the node's clock, like all alarms
	overdue  *list.Element // in expiry.overdue

	keptAlive  bool          // as far as this term knows
	renewedAt  time.Duration // on the node's clock; no answered keep-alive was sent later
	checkpoint alarm         // set while the record does not name the last keep-alive
	inherited  bool          // renewedAt is the beginning of the term

	verdicts   verdicts    // check.go
	candidates *candidates // candidates.go; nil if its keys are not known

	deletedAt shard.Revision // of the last deletes of its keys; 0: none

	waiting []*request // are served again when the write of the record is applied
	revokes []*request // are answered when the record is gone
}

// leaseState is the stage of a lease's life.
//
//	granting ─► alive ─► marking ─► ending
//	             ▲ ▼
//	  renewing, checkpointing
type leaseState byte

const (
	stateGranting leaseState = iota // the first record is proposed
	stateAlive
	stateRenewing      // the record with "renewed" is proposed
	stateCheckpointing // the record without "renewed" is proposed
	// stateMarking: the record with "ending" is proposed. It may be lost with the term, so the lease is not dead yet.
	stateMarking
	stateEnding // its keys are being deleted, and then its record
)

// alive reports whether a put may use the lease. l may be nil.
func (l *lease) alive() bool { return l != nil && l.state != stateGranting && l.state != stateEnding }

func (l *lease) describe(now time.Duration) shard.Lease {
	if l.state == stateEnding {
		return shard.Lease{ID: l.id, TTL: l.ttl, Ending: true}
	}
	return shard.Lease{ID: l.id, TTL: l.ttl, Remaining: max(l.deadline.at-now, 0)}
}

func (t *term) add(r record) *lease {
	l := &lease{record: r}
	l.deadline.lease, l.checkpoint.lease = l, l
	t.leases[r.id] = l
	t.stats.leases.Add(1)
	return l
}

// save writes the lease's record. Meanwhile the lease is in the given state, and cannot expire.
func (t *term) save(l *lease, state leaseState) {
	if l.state == stateAlive {
		t.unschedule(l)
	}
	l.state = state
	switch state {
	case stateRenewing:
		l.renewed = true
	case stateCheckpointing:
		l.renewed, l.clock = false, t.clock.at(l.renewedAt)
		l.checkpointed = true
	case stateMarking:
		l.ending = true
		t.marking++
	}
	t.write(l.put(), func() {
		switch state {
		case stateMarking:
			t.marking--
			t.beginEnd(l)
		case stateCheckpointing:
			t.checkpoints.writing--
			t.schedule(l)
		default:
			l.renew(t.cfg.Env.Now())
			t.schedule(l)
		}
		waiting := l.waiting
		l.waiting = nil
		for _, q := range waiting {
			t.serve(q)
		}
	})
}

// remove removes an ending lease that has no keys any more.
func (t *term) remove(l *lease) {
	t.write(&shard.Command{Kind: shard.KindDelete, Key: recordKey(l.id)}, func() {
		t.endCandidates(l)
		delete(t.leases, l.id)
		t.stats.leases.Add(-1)
		t.stats.ending.Add(-1)
		for _, q := range l.revokes {
			t.answer(q, revoked(l.deletedAt))
		}
	})
}
