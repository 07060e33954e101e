package server

import (
	"log/slog"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/admin/history"
	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/rpc/calls"
)

// overloadLog logs the start and the end of each overload. It is apart from the node's other incidents, because only the
// server knows the callers.
type overloadLog struct {
	log     *slog.Logger
	clock   incident.Clock
	monitor *overload.Monitor
	callers *calls.Recorder

	overload incident.Condition
	rejected uint64 // the monitor's count before the overload
}

// observe is called every few seconds.
func (l *overloadLog) observe() {
	switch lasted := l.monitor.Overloaded(); {
	case lasted > 0 && !l.overload.Active():
		cause := "more requests are arriving than the cluster can serve"
		if caller := describe.BusiestCaller(l.callers.Callers(lasted).GetCallers()); caller != "" {
			cause += "; the busiest caller is " + caller
		}
		l.log.Warn("this node is overloaded; delaying or rejecting requests", "cause", cause,
			l.overload.Begin(l.clock, lasted))
	case lasted == 0 && l.overload.Active():
		l.log.Info("this node is no longer overloaded", l.overload.End(l.clock.Now()-l.monitor.SinceLastDelay()),
			"rejected_calls", l.monitor.Rejected.Load()-l.rejected)
		l.rejected = l.monitor.Rejected.Load()
	case lasted == 0 && l.monitor.SinceLastDelay() > history.Interval: // no overload is building up
		l.rejected = l.monitor.Rejected.Load()
	}
}
