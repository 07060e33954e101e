package lessor

// The remaining time of a lease is carried over to the next leader by the lease clock and by checkpoints. doc.go explains
// how they work together.

import (
	"math/bits"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// leaseClock counts the time during which the meta shard had leaders. A new leader goes on from the largest value in any
// record. So a change of leader loses the time since the clock was last logged, and the time without a leader.
// A leader logs it before a planned change (Lessor.SaveClock).
//
// Invariant: since any value in a record was read, the clock has advanced by no more than the leaders' own clocks have.
type leaseClock struct {
	offset   time.Duration // from the node's clock
	termAt   time.Duration // when the term began, on the node's clock
	loggedAt time.Duration // never while a write is in flight
	saving   []func()      // are called when that write is applied

	// users counts the leases in stateAlive whose records do not say "renewed", by ttlClass. Only they depend on the clock.
	users [35]int
}

// ttlClass returns n if the TTL is at least 2^n seconds, and less than twice that.
func ttlClass(ttl time.Duration) int { return bits.Len64(uint64(max(ttl/time.Second, 1))) - 1 }

const (
	// A change of leader loses this fraction of the term at most, and of the TTL of any lease.
	clockLossDivisor = 8
	clockIntervalMax = time.Minute

	// grace is how long holders have to reach a leader that is new, or that has stood still.
	grace = shard.LeaseTTLMin
)

// at returns the value of the lease clock at a time of the node's clock.
func (c *leaseClock) at(now time.Duration) time.Duration { return now + c.offset }

// nextLog returns when the clock is to be logged.
func (c *leaseClock) nextLog() time.Duration {
	for class, n := range c.users {
		if n > 0 && c.loggedAt != never {
			return c.loggedAt + min(min(time.Second<<class, c.loggedAt-c.termAt)/clockLossDivisor, clockIntervalMax)
		}
	}
	return never
}

func (t *term) logClock(now time.Duration) {
	t.clock.loggedAt = never
	t.write((&record{id: clockID, clock: t.clock.at(now)}).put(), func() {
		t.clock.loggedAt = now
		t.setTimer()
		for _, done := range t.clock.saving {
			done()
		}
		t.clock.saving = nil
	})
}

// saveClockTimeout bounds the delay of a handover. The leader may be handing over because it cannot commit.
const saveClockTimeout = 500 * time.Millisecond

// SaveClock logs the lease clock, so that the next leader does not count the time since the last record again. Call it
// before this node gives up the leadership of the meta shard. It writes nothing unless a lease depends on the clock.
// done is called once, on the lessor's queue, and within half a second even if the write fails.
func (l *Lessor) SaveClock(done func()) {
	l.queue.Submit(func() {
		t := l.currentTerm()
		if t == nil || slices.Max(t.clock.users[:]) == 0 {
			done()
			return
		}
		timeout := l.cfg.Env.AfterFunc(saveClockTimeout, l.queue, done)
		t.clock.saving = append(t.clock.saving, func() {
			if timeout.Stop() {
				done()
			}
		})
		if t.clock.loggedAt != never {
			t.logClock(l.cfg.Env.Now())
		}
	})
}

// renewIfRecovered writes "renewed" into a page of records, and calls done. A recovered meta shard may have lost that write
// for any lease. The recovery itself cannot repeat it: the entries that wait in the log would overwrite the records.
func (t *term) renewIfRecovered(page []record, done func()) {
	waiting := 1
	applied := func() {
		if waiting--; waiting == 0 {
			done()
		}
	}
	for i := range page {
		if r := &page[i]; t.recovered && r.id != clockID && !r.renewed && !r.ending {
			r.renewed = true
			waiting++
			t.write(r.put(), applied)
		}
	}
	applied()
}

// takeOver takes over the leases of earlier terms.
func (t *term) takeOver(records []record) {
	var clock time.Duration
	for i := range records {
		clock = max(clock, records[i].clock)
	}
	now := t.cfg.Env.Now()
	t.clock = leaseClock{offset: clock - now, termAt: now, loggedAt: now}
	t.nextTickAt = now + tickInterval
	for _, r := range records {
		if r.id == clockID {
			continue
		}
		switch l := t.add(r); {
		case r.ending:
			l.deletedAt = revisionLost
			t.beginEnd(l)
		case r.renewed:
			l.renew(now)
			l.keptAlive, l.inherited = true, true
			t.schedule(l)
		case r.isShared() && !r.checkpointed: // it has no holder who needs a grace
			l.deadline.at = deadlineAfter(now, max(r.ttl-(clock-r.clock), 0))
			t.schedule(l)
		default:
			l.keptAlive = r.checkpointed
			l.deadline.at = deadlineAfter(now, withGrace(r.ttl-max(clock-r.clock-r.grantCover(), 0)))
			t.schedule(l)
		}
	}
}

// grantCoverMax is longer than a near client takes from a grant to its first keep-alive. After a change of leader a
// lease that nobody renews ends later by as much, so it is no more than the precision of expiry.
const grantCoverMax = tickInterval

// grantCover returns for how long after record.clock a new leader assumes keep-alives, if the record does not say
// "renewed". Clients send their first keep-alive right after the grant, and it would otherwise cost a second write.
func (r *record) grantCover() time.Duration {
	if r.checkpointed || r.isShared() {
		return 0
	}
	return grantCoverMax
}

// isCoveredByGrant reports whether a keep-alive needs no write, although the record does not say "renewed". Leaders
// of earlier cluster versions assume no such keep-alive.
func (t *term) isCoveredByGrant(l *lease, now time.Duration) bool {
	cover := l.grantCover()
	return cover > 0 && t.clock.at(now) < l.clock+cover && t.cfg.Gate.IsActive(clusterversion.V16)
}

// withGrace returns how long a new leader lets a lease live that has some time left; less than 0 if it is overdue. Its
// holder may have waited for this leader. The graces of many terms do not add up.
func withGrace(left time.Duration) time.Duration {
	if left >= 0 {
		return max(left, grace)
	}
	return max(left+grace, 0)
}

// checkpoints records when silent leases were last kept alive. The next keep-alive of such a lease has to write its
// record again. So a checkpoint is due
//
//   - at once for a lease that an earlier leader has renewed: this term may be short, too;
//   - after half the TTL. Holders renew after a third, so theirs cost nothing;
//   - after checkpointSilence if that is earlier, at a low rate: these are often for holders that live.
type checkpoints struct {
	alarms  alarmHeap
	writing int
	earlyAt time.Duration // when the rate allows the next early one
}

const (
	checkpointSilence  = 6 * time.Second
	earlyCheckpointGap = 10 * time.Millisecond
	// checkpointsMax are in flight at a time, and begin in one tick. A lease that is renewed while it waits needs none.
	checkpointsMax = 500
)

// plan sets the alarm of a lease whose record does not name its last keep-alive.
func (c *checkpoints) plan(l *lease) {
	if l.checkpoint.at = l.renewedAt; !l.inherited {
		l.checkpoint.at += min(l.ttl/2, checkpointSilence)
	}
	c.alarms.set(&l.checkpoint)
}

// allowsEarly takes one early checkpoint from the rate, which saves up for a second.
func (c *checkpoints) allowsEarly(now time.Duration) bool {
	if c.earlyAt > now {
		return false
	}
	c.earlyAt = max(c.earlyAt, now-time.Second) + earlyCheckpointGap
	return true
}

func (t *term) writeCheckpoints(now time.Duration) {
	c := &t.checkpoints
	for n := 0; n < alarmsPerTickMax && c.writing < checkpointsMax && c.alarms.next() <= now; n++ {
		l := c.alarms[0].lease
		if half := l.renewedAt + l.ttl/2; now < half && !l.inherited && !c.allowsEarly(now) {
			l.checkpoint.at = half
			c.alarms.set(&l.checkpoint)
			continue
		}
		c.writing++
		t.save(l, stateCheckpointing)
	}
}
