package maintenance

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/storage"
)

// checkTimes says when a replica's shard was last checked, on the node's monotonic clock. Followers keep the times too,
// so a new leader goes on where the old one has stopped.
//
// The end is stored, by the wall clock. The child of a split inherits it, and a merge keeps
// the older one. A replica without a usable record counts from the moment at which it is loaded. So a wrong clock can
// bring a check forward, or delay it by one round.
type checkTimes struct {
	mu               sync.Mutex
	loaded           bool
	beganAt, endedAt time.Duration
	attempts         int    // of this node since the last end
	unrecorded       bool   // the times are those of loading
	jitter           uint64 // for such times; 0 until it is drawn
}

// checkAgeMax bounds a recorded age, in seconds, so that it fits a time.Duration.
const checkAgeMax = 1 << 32

func (c *checkTimes) began(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.beganAt, c.unrecorded = now, false
}

// checkAttemptsMax is how often a shard's check may fail before the shard queues behind the others.
const checkAttemptsMax = 3

// attempted is began for a check that this node proposes.
func (c *checkTimes) attempted(now time.Duration) {
	c.began(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attempts++
}

func (c *checkTimes) lastEnd() (at time.Duration, loaded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.endedAt, c.loaded
}

// spread returns the times for the schedule. It spreads first checks over half an interval, in a random order.
func (c *checkTimes) spread(e env.Env, interval time.Duration) (began, ended time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.attempts >= checkAttemptsMax {
		return c.beganAt, c.beganAt
	}
	if !c.unrecorded {
		return c.beganAt, c.endedAt
	}
	if c.jitter == 0 {
		c.jitter = e.Uint64()
	}
	early := time.Duration(c.jitter % uint64(interval/2+1))
	return c.beganAt - early, c.endedAt - early
}

// OldestCheckAge returns the longest time for which the shard of one of the node's replicas has not been checked.
func (m *Manager) OldestCheckAge() (age time.Duration) {
	now := m.cfg.Env.Now()
	for _, t := range m.cfg.Store.Trackers() {
		if at, loaded := t.checked.lastEnd(); loaded && !t.replica.Status().Stopped {
			age = max(age, now-at)
		}
	}
	return age
}

// loadCheckRecord is called when a replica has got its state. A later snapshot changes nothing.
func (t *Tracker) loadCheckRecord() {
	c := &t.checked
	if _, loaded := c.lastEnd(); loaded {
		return
	}
	at, wall := t.m.cfg.Env.Now(), t.m.cfg.UnixNow()
	stored, _ := t.m.cfg.Engine.CheckRecord(t.shardID) // an unreadable record is replaced like a missing one
	ended, err := decodeCheckRecord(stored)
	usable := err == nil && ended <= wall
	if usable {
		at -= time.Duration(min(wall-ended, checkAgeMax)) * time.Second
	}
	c.mu.Lock()
	c.loaded, c.unrecorded = true, !usable
	c.beganAt, c.endedAt = at, at
	c.mu.Unlock()
	if !usable {
		t.saveCheckRecord()
	}
}

// checkEnded is called on the group's turn, when the leader's digest is applied.
func (t *Tracker) checkEnded() {
	t.checked.mu.Lock()
	t.checked.endedAt, t.checked.attempts = t.m.cfg.Env.Now(), 0
	t.checked.mu.Unlock()
	t.saveCheckRecord()
}

// Absorb keeps the older of the last checks of two merged shards. It runs on the group's turn, before StageApplied.
func (t *Tracker) Absorb(right *Tracker) {
	at, _ := right.checked.lastEnd()
	c := &t.checked
	c.mu.Lock()
	defer c.mu.Unlock()
	c.beganAt, c.endedAt = min(c.beganAt, at), min(c.endedAt, at)
}

// stageCheckRecords stages the records after a split or a merge.
func (t *Tracker) stageCheckRecords(a *ApplyBatch) {
	if len(a.Children) == 0 && !a.Merged {
		return
	}
	record := t.checkRecord()
	a.Batch.PutCheckRecord(t.shardID, record)
	for _, child := range a.Children {
		a.Batch.PutCheckRecord(child.Descriptor.ID, record)
	}
}

func (t *Tracker) saveCheckRecord() {
	t.m.commit(func(b *storage.Batch) { b.PutCheckRecord(t.shardID, t.checkRecord()) })
}

func (t *Tracker) checkRecord() []byte {
	at, _ := t.checked.lastEnd()
	wall, age := t.m.cfg.UnixNow(), uint64((t.m.cfg.Env.Now()-at)/time.Second)
	return encodeCheckRecord(wall - min(wall, age))
}

func encodeCheckRecord(unix uint64) []byte { return codec.AppendUvarints([]byte{recordFormat}, unix) }

func decodeCheckRecord(b []byte) (unix uint64, err error) {
	in := codec.NewReader(b)
	in.Format(recordFormat)
	unix = in.Uvarint()
	return unix, in.Done()
}
