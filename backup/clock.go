package backup

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

const (
	// clockSkewMax is how far two clocks may differ, and still agree.
	clockSkewMax = 2 * time.Second
	// clockAnswerMax is how long an answer may take if the time in it is to count. A slower one counts only if the
	// timestamps are off by slowAnswerFactor times as much as it took.
	clockAnswerMax   = time.Second
	slowAnswerFactor = 10
)

// clock is the time of the timestamps. It is the machine's, unless the cluster's differs and continues the earlier
// timestamps better. So a leap of one of the two clocks does not enter the backup, and neither does a standby's wrong
// clock. It is safe for concurrent use.
type clock struct {
	machine func() time.Time

	mu     sync.Mutex
	offset time.Duration // that is added to the machine's time
	skew   time.Duration // of the machine against the cluster, as last seen
	// shown is the time that was decided at the monotonic time decided. Both are zero at first.
	shown, decided time.Time
	// lead is how far the previous owner's timestamps were ahead of the cluster's clock; nil once that is used.
	lead *time.Duration
}

func (c *clock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machine().Round(0).Add(c.offset)
}

// earliest returns the earlier of the machine's time and the cluster's.
func (c *clock) earliest() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machine().Round(0).Add(-max(c.skew, 0))
}

// continueFrom prepares a takeover. The record may be nil.
func (c *clock) continueFrom(b *pb.Backup) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b.GetRestorableUnixNanos() != 0 && b.AdvancedUnixNanos != 0 {
		c.lead = new(time.Duration(b.RestorableUnixNanos - b.AdvancedUnixNanos))
	}
}

// isDoubtful reports whether a time that was just read may be wrong: the machine's clock has leapt, the machine was
// suspended, or a takeover has had no quick answer.
func (c *clock) isDoubtful(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lead != nil || (!c.decided.IsZero() && (now.Sub(c.shown)-time.Since(c.decided)).Abs() > clockSkewMax)
}

// compare takes the time of a node, which has read it after asked. It reports whether the two clocks have begun to
// differ.
func (c *clock) compare(unixNanos int64, asked time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	machine, cluster := c.machine().Round(0), time.Unix(0, unixNanos)
	delay, off := time.Since(asked), machine.Add(c.offset).Sub(cluster).Abs()
	if unixNanos == 0 || (delay > clockAnswerMax && off < slowAnswerFactor*delay) {
		return false
	}
	expected := machine
	if c.lead != nil {
		expected = cluster.Add(*c.lead)
	} else if !c.decided.IsZero() {
		expected = c.shown.Add(time.Since(c.decided))
		// The node's clock has advanced by up to delay. To ignore that would set the timestamps back.
		cluster = cluster.Add(min(max(expected.Sub(cluster), 0), delay))
	}
	agreed, skew := c.skew.Abs() <= clockSkewMax, machine.Sub(cluster)
	switch {
	case skew.Abs() <= clockSkewMax, machine.Sub(expected).Abs() <= cluster.Sub(expected).Abs():
		c.offset = 0
	case (skew + c.offset).Abs() > clockSkewMax: // or else the delays of answers would move it back and forth
		c.offset = -skew
	}
	c.skew, c.shown, c.decided, c.lead = skew, machine.Add(c.offset), time.Now(), nil
	return agreed && skew.Abs() > clockSkewMax
}

// trouble is empty while the two clocks agree.
func (c *clock) trouble() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.skew.Abs() <= clockSkewMax {
		return ""
	}
	side, taken := "ahead of", "its own clock"
	if c.skew < 0 {
		side = "behind"
	}
	if c.offset != 0 {
		taken = "the cluster's clock"
	}
	return fmt.Sprintf("the backup machine's clock is %v %s the cluster's, and the backup is using %s; "+
		"correct the clock that is wrong", c.skew.Abs().Round(time.Second), side, taken)
}

func (p *process) compareClocks(unixNanos int64, asked time.Time) {
	if p.clock.compare(unixNanos, asked) {
		p.Log.Warn(p.clock.trouble())
	}
}

// askForClock is for a single backup, which writes no record. An expiry does not rest on the cluster's time alone,
// so a failure does no harm.
func (p *process) askForClock(ctx context.Context) {
	asked := time.Now()
	status, _ := call(ctx, p.Cluster.Status, &pb.StatusRequest{})
	p.compareClocks(status.GetBackup().GetNowUnixNanos(), asked)
}
