package admission

// A call that waits for a Pacer uses no CPU. If it kept its place in the budget's window, a few dozen lists would fill
// that window, and other calls would be rejected on an idle node. So each pacer has a window of its own, and a call
// moves there when it first needs the pacer.
//
// By then the call has read its first page, which is wasted if the pacer's window rejects it. In a flood of lists, such
// pages would take all of the CPU. So a call enters the pacer's window from the start if it is likely to need it:
//
//   - Its ranges needed the pacer the last time that they were read. Clients repeat their lists, so this tells a list
//     from a small range even if both arrive on one connection.
//   - Its ranges are new, as are those of many recent lists, and the last range of its connection needed the pacer. In
//     addition, the connection has other lists in progress, or the node is congested.

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

// PacerID identifies one of a node's pacers, and the window of the calls that wait for it.
type PacerID uint8

// Counts and ranges with a modest limit have pacers of their own, so that a page does not wait behind large lists.
const (
	NoPacer PacerID = iota
	LargePages
	LimitedPages
	LargeCounts
	pacerIDs
)

var windowNames = [pacerIDs]string{"calls", "large_pages", "limited_pages", "large_counts"}

const (
	// knownRangesMax is the number of different lists that a node remembers, and likewise of small ranges.
	knownRangesMax = 1024
	// A new list outweighs newListWeight known ones. The novelty follows about noveltyMax lists.
	newListWeight = 4
	noveltyMax    = 64
	// congestionMemory is how long the congestion that first pages have caused counts.
	congestionMemory = 3 * time.Second
)

// novelty says whether many of a node's paced calls have ranges that it does not know. It is an estimate, so a lost
// update does not matter.
type novelty struct{ score atomic.Int32 }

func (n *novelty) add(known bool) {
	if known {
		n.score.Store(max(n.score.Load()-1, 0))
	} else {
		n.score.Store(min(n.score.Load()+newListWeight, noveltyMax))
	}
}

func (n *novelty) isHigh() bool { return n.score.Load() > noveltyMax/2 }

// expectedPacer returns the pacer that a call of the connection is likely to need.
func (c *Connection) expectedPacer(r Request) PacerID {
	if r.Ranges == 0 {
		return NoPacer
	}
	if pacer, ok := c.budget.pacedRanges.Get(r.Ranges); ok {
		return pacer
	}
	pacer := PacerID(c.lastPacer.Load())
	mayBeList := pacer != NoPacer && r.ReadOnly && !r.Patient
	if !mayBeList || !c.budget.novelty.isHigh() || c.budget.smallRanges.Contains(r.Ranges) {
		return NoPacer
	}
	w := &c.budget.windows[pacer]
	if w.IsUsedBy(&c.calls[pacer]) || w.monitor.WasCongested(congestionMemory) {
		return pacer
	}
	return NoPacer
}

// MoveToPacer is called before each wait for a pacer, on any goroutine of the call. The first time, it moves the call
// to the pacer's window. A call that may have had an effect moves at once. Any other may wait and fail as in Enter.
func (p *Place) MoveToPacer(ctx context.Context, pacer PacerID, mayWait bool) (waited time.Duration, err error) {
	c := p.connection
	if c == nil || !p.paced.CompareAndSwap(false, true) {
		return 0, nil
	}
	if p.request.Ranges != 0 {
		c.lastPacer.Store(uint32(pacer))
		c.budget.novelty.add(c.budget.pacedRanges.Contains(p.request.Ranges))
		c.budget.pacedRanges.Add(p.request.Ranges, pacer)
		c.budget.smallRanges.Remove(p.request.Ranges)
	}
	w := &c.budget.windows[pacer]
	if p.window == w {
		return 0, nil
	}
	p.leaveWindow(ctx, nil)
	if mayWait && p.request.ReadOnly {
		return p.enterWindow(ctx, c, pacer)
	}
	p.window, p.beganAt = w, w.monitor.Now()
	p.ticket = overload.Ticket{Caller: &c.calls[pacer], Cost: p.request.Cost}
	w.Force(p.ticket)
	return 0, nil
}

// noteUnpaced is called when a call has succeeded without a pacer.
func (p *Place) noteUnpaced() {
	c := p.connection
	if p.request.Ranges == 0 {
		return
	}
	c.lastPacer.Store(uint32(NoPacer))
	c.budget.smallRanges.Add(p.request.Ranges, struct{}{})
	if p.window != &c.budget.windows[NoPacer] {
		c.budget.pacedRanges.Remove(p.request.Ranges)
	}
}

// Limits returns the limit of each of the budget's windows by its name, as in overload.Window.Limit.
func (b *Budget) Limits() map[string]float64 {
	limits := map[string]float64{}
	for pacer := range b.windows {
		if w := &b.windows[pacer]; w.Window != nil {
			limits[windowNames[pacer]] = w.Limit()
		}
	}
	return limits
}
