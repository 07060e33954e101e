package incident

import (
	"log/slog"
	"time"
)

// precision is that of the durations in the log. Conditions are sampled, so more digits would mislead.
const precision = 100 * time.Millisecond

// Clock has a node's two clocks.
type Clock struct {
	Now     func() time.Duration
	UnixNow func() uint64 // the wall clock in seconds
}

// Condition is a kind of trouble that begins and ends. The zero value is inactive.
type Condition struct {
	active bool
	began  time.Duration
	since  slog.Attr
}

// Active reports whether Begin was called last.
func (c *Condition) Active() bool { return c.active }

// Begin activates the condition, which has lasted for some time already. It returns an attribute for the first line.
func (c *Condition) Begin(clock Clock, lasted time.Duration) slog.Attr {
	*c = Condition{active: true, began: clock.Now() - lasted}
	began := time.Unix(int64(clock.UnixNow()), 0).Add(time.Second/2 - lasted) // UnixNow rounds down
	c.since = slog.String("since", began.Format(time.RFC3339))
	return c.since
}

// End deactivates the condition at a time of Clock.Now. It returns the attributes for the last line, or none if the
// condition began before this process did.
func (c *Condition) End(at time.Duration) slog.Attr {
	if !c.active {
		return slog.Attr{}
	}
	c.active = false
	return slog.Group("", slog.Duration("duration", (at-c.began).Round(precision)), c.since)
}
