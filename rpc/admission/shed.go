package admission

// A small call that waits in the window and is then rejected costs half as much as one that is served. A flood of them
// makes the node fall behind with reading the connection. The requests then age in the socket, where their deadlines
// do not show it, and every response comes too late. So once the window has rejected a call of a connection, further
// calls with such a deadline may be shed, which means rejected as soon as their header is read.
//
// The requests of a flood still age for an unknown time, so the node keeps its own part of their wait short. One that
// would join a backlog is rejected at once. If the node has fallen behind with the connection, its calls also aim at
// shedTarget, and are shed as if they were as large as the last rejected one. That includes its small calls, because a
// header does not show the size.

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

const (
	// shedTime is how long a rejection by the window counts.
	shedTime = 3 * time.Second
	// shedTimeoutMax bounds memory, because gRPC keeps the context of a shed call until its deadline.
	shedTimeoutMax = 10 * time.Second
	// unreadMax is how long a connection may continuously have more to read.
	unreadMax = 100 * time.Millisecond
	// shedTarget replaces the window's target. A shorter wait would be no evidence of congestion.
	shedTarget = overload.LongWait
)

// shedding is a connection's last rejection.
type shedding struct {
	until, timeout atomic.Int64 // of type time.Duration
	cost           atomic.Int64
	// fellBehind says that the node has fallen behind with reading the connection since the rejections began.
	fellBehind atomic.Bool
}

// noteRejection begins or prolongs the shedding of calls whose timeout is about as short.
func (c *Connection) noteRejection(timeout time.Duration, cost int) {
	if !c.isShedding() {
		c.shedding.fellBehind.Store(false)
	}
	c.shedding.cost.Store(int64(cost))
	c.shedding.timeout.Store(int64(min(timeout+timeout/4, shedTimeoutMax)))
	c.prolongShedding()
}

func (c *Connection) prolongShedding() {
	w := &c.budget.windows[NoPacer]
	until := int64(w.monitor.Now() + shedTime)
	c.shedding.until.Store(until)
	w.shedsUntil.Store(until)
}

// MayShed reports whether any connection may shed calls. It is cheap.
func (b *Budget) MayShed() bool {
	w := &b.windows[NoPacer]
	until := w.shedsUntil.Load()
	return until != 0 && int64(w.monitor.Now()) < until && !w.monitor.Unlimited.Load()
}

func (c *Connection) isShedding() bool {
	return int64(c.budget.windows[NoPacer].monitor.Now()) < c.shedding.until.Load()
}

// isFlooding reports whether the connection's requests have probably aged before the node reads them.
func (c *Connection) isFlooding() bool { return c.shedding.fellBehind.Load() && c.isShedding() }

// mayShed reports whether calls with such a timeout were lately rejected. timeout is 0 without a deadline.
func (c *Connection) mayShed(timeout time.Duration) bool {
	return timeout != 0 && c.isShedding() && int64(timeout) <= c.shedding.timeout.Load()
}

// Shed returns ErrOverloaded for a new call that is to be shed. unread is how long the connection has had more to read.
func (c *Connection) Shed(timeout, unread time.Duration) error {
	w := &c.budget.windows[NoPacer]
	// The call's size is not known yet. It counts as small for as long as the node keeps up without shedding large ones.
	t := overload.Ticket{Caller: &c.calls[NoPacer], Cost: 1}
	if c.shedding.fellBehind.Load() {
		t.Cost = int(c.shedding.cost.Load())
	}
	switch {
	case !c.mayShed(timeout):
		return nil
	case unread > unreadMax:
		c.shedding.fellBehind.Store(true)
	case !w.HasBacklog(t):
		return nil
	}
	c.prolongShedding()
	w.countRejection()
	return ErrOverloaded
}
