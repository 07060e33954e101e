package maintenance

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// checkSchedule begins the periodic consistency checks of the shards that this node leads, one at a time. A shard is
// due an interval after its last check began. Of those that are due, the one with the oldest finished check goes first.
//
// Checks take a tenth of a node's time. But a node also computes the digests that other leaders ask for, and cannot
// postpone them. If it rested after those, the others could keep it from ever checking its own shards. So a node that
// leads a third of its bytes spends a third of that tenth on its own checks, and leaves the rest to the others.
//
// The maintenance queue owns the fields, except the atomic ones.
type checkSchedule struct {
	m        *Manager
	interval atomic.Int64 // nanoseconds between the checks of a shard; 0: none

	current    atomic.Pointer[Tracker] // whose digest is charged; nil after its end
	spent      atomic.Int64            // nanoseconds that were charged, and not taken from credit yet
	credit     time.Duration           // no check begins while it is negative
	creditedAt time.Duration
}

const (
	checkTimeFraction = 0.1
	// checkBytesMin is the weight of an empty replica.
	checkBytesMin = 64 << 10
)

// SetCheckInterval sets how often each shard that this node leads is checked, at most; 0: never.
func (m *Manager) SetCheckInterval(d time.Duration) { m.checks.interval.Store(int64(max(d, 0))) }

// charge takes the time of a part of a digest from the credit, if its check was begun here.
func (c *checkSchedule) charge(t *Tracker, d time.Duration, last bool) {
	if c.current.Load() == t {
		c.spent.Add(int64(d))
	}
	if last {
		c.current.CompareAndSwap(t, nil)
	}
}

// startDue begins the next check, unless the node computes a digest already or has to rest.
func (c *checkSchedule) startDue() {
	interval, now := time.Duration(c.interval.Load()), c.m.cfg.Env.Now()
	if interval == 0 || c.m.checker.busy() {
		return
	}
	next, ledFraction := c.survey(now, interval)
	// The credit of two ticks is kept, so that small shards follow each other without a timer.
	rate := checkTimeFraction * ledFraction
	c.credit += time.Duration(rate*float64(now-c.creditedAt)) - time.Duration(c.spent.Swap(0))
	c.credit, c.creditedAt = min(c.credit, time.Duration(rate*float64(2*c.m.interval()))), now
	if next == nil || c.credit < 0 {
		return
	}
	next.checked.attempted(now) // if it fails, it is due again after an interval
	c.current.Store(next)
	s, command := next.replica.Status(), &shard.Command{Kind: shard.KindComputeDigest}
	next.replica.Propose(s.Term, s.Descriptor.Epoch.Version, command, func(raftgroup.Result, error) {})
}

// survey returns the shard to check next, or nil, and which fraction of its bytes the node leads.
func (c *checkSchedule) survey(now, interval time.Duration) (next *Tracker, ledFraction float64) {
	var all, led uint64
	var oldest time.Duration
	for _, t := range c.m.cfg.Store.Trackers() {
		_, bytes := t.Estimate()
		all += max(bytes, checkBytesMin)
		if s := t.replica.Status(); !s.Leading || s.Descriptor == nil {
			continue
		}
		led += max(bytes, checkBytesMin)
		began, ended := t.checked.spread(c.m.cfg.Env, interval)
		if now-began >= interval && (next == nil || ended < oldest) {
			next, oldest = t, ended
		}
	}
	return next, float64(led) / float64(max(all, 1))
}
