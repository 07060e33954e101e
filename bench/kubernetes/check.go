package kubernetes

import (
	"bytes"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// checker checks the events of one watch. One goroutine at a time may use it.
//
// Invariant: the watch has delivered exactly the writes up to seen[i] of each slot i, and none above revision.
type checker struct {
	*collection
	name     string // of the watch, for texts
	findings *findings
	seen     []position
	// revision is that of the last event or progress notification.
	revision int64
	key      []byte // a buffer
}

// forgotten is the revision of a position that is unknown, because its events were compacted.
const forgotten = -1

// newChecker returns the checker of a watch that begins after a revision. No write may be under way or undetermined.
func newChecker(c *collection, name string, revision int64, f *findings) *checker {
	seen := make([]position, len(c.slots))
	for i := range seen {
		seen[i] = c.slots[i].position
	}
	return &checker{collection: c, name: name, findings: f, seen: seen, revision: revision}
}

// event checks the next event. It returns when the event's write was sent. ok is false if it is no new write of the run.
func (c *checker) event(e *mvccpb.Event) (sentAt time.Duration, ok bool) {
	key, revision, last := e.GetKv().GetKey(), e.GetKv().GetModRevision(), c.revision
	c.revision = max(last, revision)
	if c.resource == events && e.Type == mvccpb.Event_DELETE { // its lease has expired, with many keys at one revision
		return 0, false
	}
	w, sentAt, ok := c.writeOf(e)
	if !ok {
		c.findings.add(wrongEvent, 1, "%s: the event of %q at revision %d is of no write of this run, or lacks its prev_kv", c.name, key, revision)
		return 0, false
	}
	seen := c.seen[w.slot]
	switch {
	case seen.revision == forgotten:
	case c.resource == events && w.number == seen.number && revision > seen.revision && e.PrevKv == nil:
		// The answer to the write was lost, and its key had expired when it was sent again.
	case w.number <= seen.number:
		c.findings.add(repeatedEvent, 1, "%s: the event of %q at revision %d came again, or after a later one of its key", c.name, key, revision)
		return 0, false
	case w.number > seen.number+1:
		lost := uint64(w.number - seen.number - 1)
		c.findings.add(lostEvent, lost, "%s: events are missing before that of %q at revision %d: %d", c.name, key, revision, lost)
	case !c.hasRightPrevKV(e, w, seen):
		c.findings.add(wrongEvent, 1, "%s: the event of %q at revision %d has the wrong prev_kv", c.name, key, revision)
	}
	if revision <= last {
		c.findings.add(reorderedEvent, 1, "%s: the event of %q at revision %d came after revision %d", c.name, key, revision, last)
	}
	c.seen[w.slot] = position{w.number, revision}
	return sentAt, true
}

// writeOf returns the write that has made an event. A delete is known by the value that it has deleted.
func (c *checker) writeOf(e *mvccpb.Event) (w write, sentAt time.Duration, ok bool) {
	deletes := e.Type == mvccpb.Event_DELETE
	if !deletes {
		w, sentAt, ok = c.identify(e.GetKv().GetValue())
	} else if w, _, ok = c.identify(e.GetPrevKv().GetValue()); ok {
		w.number++
		sentAt = time.Duration(c.slots[w.slot].removedAt.Load())
	}
	if !ok || deletes != (c.action(w.number) == remove) {
		return w, 0, false
	}
	c.key = c.appendKey(c.key[:0], w)
	return w, sentAt, bytes.Equal(e.GetKv().GetKey(), c.key)
}

func (c *checker) hasRightPrevKV(e *mvccpb.Event, w write, seen position) bool {
	if c.action(w.number) == create {
		return e.PrevKv == nil
	}
	previous, _, ok := c.identify(e.GetPrevKv().GetValue())
	return ok && previous == w.previous() && e.PrevKv.ModRevision == seen.revision && bytes.Equal(e.PrevKv.Key, e.Kv.Key)
}

// progress notes that the store has sent all events up to a revision.
func (c *checker) progress(revision int64) { c.revision = max(c.revision, revision) }

// skipTo gives up the events up to a revision that is compacted or listed. The next event of each slot is believed.
func (c *checker) skipTo(revision int64) {
	c.progress(revision)
	for i := range c.seen {
		c.seen[i].revision = forgotten
	}
}

// finish compares what the watch has delivered with what the writers were answered. All writes must have ended, and the
// watch must have passed their revisions.
func (c *checker) finish() {
	for i, seen := range c.seen {
		s := &c.slots[i]
		key := func() []byte { return c.appendKey(nil, write{uint32(i), max(s.number, seen.number)}) }
		switch {
		case seen.revision == forgotten, s.undetermined && seen.number == s.number+1:
		case seen.number < s.number:
			lost := uint64(s.number - seen.number)
			c.findings.add(lostEvent, lost, "%s: the last events of %q are missing: %d", c.name, key(), lost)
		case seen.number > s.number:
			c.findings.add(wrongEvent, 1, "%s: %q has an event at revision %d for a write that has failed", c.name, key(), seen.revision)
		case seen.revision != s.revision && s.revision != 0: // the revision of a repeated delete is unknown
			c.findings.add(wrongEvent, 1, "%s: the event of %q has revision %d, and its write %d", c.name, key(), seen.revision, s.revision)
		}
	}
}
