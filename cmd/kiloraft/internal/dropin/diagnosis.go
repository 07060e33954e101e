package dropin

import (
	"cmp"
	"time"

	"github.com/kiloraft/kiloraft/server/tracing"
)

// diagnosis configures profiles, the log of slow calls, and tracing. A wrong value is only a warning, because members
// of earlier releases start with it.
func (f *Flags) diagnosis(n *Node) {
	n.Config.Member.Profiles = f.On("enable-pprof")
	slow := &n.Config.Member.SlowCall
	for _, name := range []string{"warning-apply-duration", "warning-unary-request-duration"} {
		d := f.optionalDuration(n, name)
		if d > 0 {
			*slow = min(cmp.Or(*slow, d), d)
		}
	}
	if !f.On("enable-distributed-tracing") {
		return
	}
	rate, err := f.number("distributed-tracing-sampling-rate")
	cfg := tracing.Config{Enabled: true, Address: f.Text("distributed-tracing-address"), SamplingRate: rate,
		Service: f.Text("distributed-tracing-service-name"), Instance: f.Text("distributed-tracing-instance-id")}
	if err := cmp.Or(err, cfg.Check()); err != nil {
		n.warnf("tracing is disabled: %v", err)
		return
	}
	n.Config.Tracing = cfg
}

// optionalDuration returns the value of a flag, or 0. It warns of a wrong value.
func (f *Flags) optionalDuration(n *Node, name string) time.Duration {
	d, err := time.ParseDuration(cmp.Or(f.Text(name), "0"))
	if err != nil || d < 0 {
		n.warnf("--%s is ignored: it must be a duration such as 300ms, got %q", name, f.Text(name))
		return 0
	}
	return d
}
