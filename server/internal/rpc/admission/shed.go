package admission

// A small call that waits in the window and is then rejected costs half as much as one that is served. A flood of them
// makes the node fall behind with reading the connection. The requests then age in the socket, where their deadlines
// do not show it, and every response comes too late. So once the window has rejected a call of a connection, further
// calls with such a deadline may be shed, which means rejected as soon as their header is read.

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/overload"
)

const (
	// shedTime is how long a rejection by the window counts.
	shedTime = 3 * time.Second
	// shedTimeoutMax bounds memory, because gRPC keeps the context of a shed call until its deadline.
	shedTimeoutMax = 10 * time.Second
	// unreadMax is how long a connection may continuously have more to read.
	unreadMax = 100 * time.Millisecond
)

// shedding is a connection's last rejection. Its fields are of type time.Duration.
type shedding struct{ until, timeout atomic.Int64 }

// noteRejection begins or prolongs the shedding of calls whose timeout is about as short.
func (c *Connection) noteRejection(timeout time.Duration) {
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

// Shed returns ErrOverloaded for a new call that is to be shed. unread is how long the connection has had more to read.
func (c *Connection) Shed(timeout, unread time.Duration) error {
	w := &c.budget.windows[NoPacer]
	switch {
	case int64(w.monitor.Now()) >= c.shedding.until.Load() || int64(timeout) > c.shedding.timeout.Load():
		return nil
	case unread > unreadMax:
		c.prolongShedding()
	case !w.HasBacklog(overload.Ticket{Caller: &c.calls[NoPacer], Cost: 1}): // the call's size is not known yet
		return nil
	}
	w.countRejection()
	return ErrOverloaded
}
