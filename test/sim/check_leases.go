package sim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// leaseLog is what the log of the meta shard says about leases on keys. An entry counts from the moment when
// the first replica applies it. These must hold at every moment:
//
//   - A value names only a lease that has a record. So no key outlives its lease.
//   - The end of a lease deletes keys only while the record says that it is ending. The model checks which.
//   - A lease that nobody revokes does not end before its TTL has passed since each answered grant or keep-alive
//     was sent, and since the leader that proposed the grant has applied it.
//   - The keys of a lease go at one revision, and of a shared lease those of each write, unless a shard was silent.
//   - What clients are told about a lease was true at some moment of their call.
type leaseLog struct {
	term  uint64                         // of the entry that applyRecord is called with
	lives map[shard.LeaseID][]*leaseLife // oldest first: an ID may be granted again
	// revokes counts those that were sent and may still take effect.
	revokes map[shard.LeaseID]int
	// onDelete is called for each key that the end of a lease deletes; may be nil.
	onDelete func(key string, rev shard.Revision)

	ended, keysDeleted int
}

// leaseLife is one lease from its grant on. Times are those of Loop.fastestNow.
type leaseLife struct {
	ttl                            time.Duration // as the fastest clock counts it
	grantedAt, endingAt, removedAt time.Duration // notYet until then
	promisedUntil                  time.Duration
	revoked                        bool // perhaps
	// The leader of term counts the TTL from the commit, until committedUntil. A later one counts it from the proposal, so
	// only the answers to clients promise something then.
	term           uint64
	committedUntil time.Duration

	deletedAt map[shard.Revision]shard.Revision // by the revision of the put if the lease is shared, else by 0
	torn      bool                              // keys that belong together were deleted at several revisions
}

const notYet time.Duration = math.MaxInt64

// The record of a lease (package lessor) is "lease/" id(8): format(1) flags(1) ttl(uvarint) and more.
const (
	leaseRecordPrefix = string(shard.SystemKeyspace) + "lease/"
	leaseRecordEnding = 1 << 1
)

func newLeaseLog() leaseLog {
	return leaseLog{lives: make(map[shard.LeaseID][]*leaseLife), revokes: make(map[shard.LeaseID]int)}
}

// leaseOfRecord returns the lease whose record has a key, or 0.
func leaseOfRecord(key []byte) shard.LeaseID {
	if id, ok := bytes.CutPrefix(key, []byte(leaseRecordPrefix)); ok {
		return shard.LeaseID(binary.BigEndian.Uint64(id))
	}
	return 0
}

// current returns the lease that has a record now, or nil.
func (l *leaseLog) current(id shard.LeaseID) *leaseLife {
	if all := l.lives[id]; len(all) > 0 && all[len(all)-1].removedAt == notYet {
		return all[len(all)-1]
	}
	return nil
}

// applyRecord follows a put or a delete of a lease's record. inherited: a later leader has committed it.
func (l *leaseLog) applyRecord(c *shard.Command, m *model, now time.Duration, inherited bool) error {
	id := leaseOfRecord(c.Key)
	life := l.current(id)
	if c.Kind == shard.KindDelete {
		if life != nil {
			life.endingAt, life.removedAt = min(life.endingAt, now), now
			l.ended++
			if life.torn && !l.anEndWasSlow(now) {
				return fmt.Errorf("keys of lease %v that belong together were deleted at several revisions", id)
			}
		}
		for _, key := range m.keys {
			if v := m.get(key, shard.MaxRevision); v.meta.Lease == id {
				return fmt.Errorf("key %q outlives its lease %v, whose record is removed: %v", key, id, v)
			}
		}
		return nil
	}
	if life == nil {
		ttl, _ := binary.Uvarint(c.Value[2:])
		life = &leaseLife{ttl: time.Duration(ttl) / (exactClockRate + clockDriftMaxPPM) * exactClockRate, grantedAt: now, endingAt: notYet, removedAt: notYet}
		if !inherited { // otherwise the TTL has begun in the earlier term, and only the answer promises something
			life.term, life.committedUntil = l.term, now+life.ttl
		}
		l.lives[id] = append(l.lives[id], life)
	}
	switch ending := c.Value[1]&leaseRecordEnding != 0; {
	case ending && life.endingAt == notYet:
		life.endingAt, life.revoked = now, l.revokes[id] > 0
		if l.term == life.term {
			life.promisedUntil = max(life.promisedUntil, life.committedUntil)
		}
	case !ending && life.endingAt != notYet:
		return fmt.Errorf("lease %v is alive again after it began to end at %v", id, life.endingAt)
	}
	return life.checkPromise(id)
}

func (life *leaseLife) checkPromise(id shard.LeaseID) error {
	if !life.revoked && life.endingAt < life.promisedUntil {
		return fmt.Errorf("lease %v ends before its time: at %v, and it was promised until %v", id, life.endingAt, life.promisedUntil)
	}
	return nil
}

// checkWrite checks a new version of a key, which replaces before. byEnd says that the end of a lease writes it.
func (l *leaseLog) checkWrite(key string, before, v version, byEnd bool) error {
	if id := v.meta.Lease; id != 0 && l.current(id) == nil {
		return fmt.Errorf("key %q outlives its lease %v, which has no record when it is put: %v", key, id, v)
	}
	if !byEnd {
		return nil
	}
	if life := l.current(before.meta.Lease); life == nil || life.endingAt == notYet {
		return fmt.Errorf("key %q is deleted at revision %d, and its lease %v is not ending", key, v.revision, before.meta.Lease)
	}
	l.current(before.meta.Lease).noteDelete(before, v.revision)
	if l.keysDeleted++; l.onDelete != nil {
		l.onDelete(key, v.revision)
	}
	return nil
}

func (life *leaseLife) noteDelete(value version, at shard.Revision) {
	var write shard.Revision
	if sharedlease.IsID(value.meta.Lease) {
		write = value.attachedAt()
	}
	if life.deletedAt == nil {
		life.deletedAt = map[shard.Revision]shard.Revision{}
	}
	life.torn = life.torn || cmp.Or(life.deletedAt[write], at) != at
	life.deletedAt[write] = at
}

// anEndWasSlow reports whether a lessor may have stopped waiting for a shard. It waits 8 s, on its own clock.
func (l *leaseLog) anEndWasSlow(now time.Duration) bool {
	slow := func(life *leaseLife) bool { return min(life.removedAt, now)-life.endingAt > 7*time.Second }
	for _, id := range slices.Sorted(maps.Keys(l.lives)) {
		if slices.ContainsFunc(l.lives[id], slow) {
			return true
		}
	}
	return false
}

// keptAlive checks a keep-alive that was sent at some time and has just succeeded. If the ID had several lives
// since, the last one gets the promise. It keeps that anyway, because it was granted later.
func (l *leaseLog) keptAlive(id shard.LeaseID, sent time.Duration) error {
	all := l.lives[id]
	if len(all) == 0 || all[len(all)-1].endingAt < sent {
		return fmt.Errorf("lease %v was kept alive by a call at %v, after its end", id, sent)
	}
	life := all[len(all)-1]
	life.promisedUntil = max(life.promisedUntil, sent+life.ttl)
	return life.checkPromise(id)
}

// granted checks the answer to a grant. Of several lives of an ID it is unknown which one the answer is about.
func (l *leaseLog) granted(id shard.LeaseID, sent time.Duration) error {
	if len(l.lives[id]) != 1 {
		return nil
	}
	life := l.lives[id][0]
	life.promisedUntil = max(life.promisedUntil, sent+life.ttl)
	return life.checkPromise(id)
}

// notFound checks the answer that one of some leases is not alive. Clients use an ID only after a grant was
// answered. So that is wrong if each is in its first life.
func (l *leaseLog) notFound(ids ...shard.LeaseID) error {
	if slices.ContainsFunc(ids, func(id shard.LeaseID) bool { return len(l.lives[id]) == 0 || l.lives[id][0].endingAt != notYet }) {
		return nil
	}
	return fmt.Errorf("one of the leases %v was not found, and all are alive", ids)
}

// revoked checks a revoke that was sent at some time and has just succeeded.
func (l *leaseLog) revoked(id shard.LeaseID, sent time.Duration) error {
	if life := l.current(id); life != nil && life.grantedAt < sent {
		return fmt.Errorf("a revoke of lease %v has returned, and the lease is not gone", id)
	}
	return nil
}

// whyNotEnded names a lease that still has a record, or returns "".
func (l *leaseLog) whyNotEnded() string {
	for _, id := range slices.Sorted(maps.Keys(l.lives)) {
		if life := l.current(id); life != nil {
			return fmt.Sprintf("lease %v, granted at %v, is not gone; it is ending: %v", id, life.grantedAt, life.endingAt != notYet)
		}
	}
	return ""
}
