package dropin

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/rpc/tracing"
)

// diagnosis configures profiles, the log of slow calls, and tracing. A value that etcd rejects is an error. One that
// etcd starts with, and that Kiloraft cannot use, is a warning.
func (f *Flags) diagnosis(n *Node) error {
	n.Config.Member.Profiles = f.On("enable-pprof")
	slow := &n.Config.Member.SlowCall
	for _, name := range []string{"warning-apply-duration", "warning-unary-request-duration"} {
		d, err := f.optionalDuration(n, name)
		if err != nil {
			return err
		}
		if d > 0 {
			*slow = min(cmp.Or(*slow, d), d)
		}
	}
	return f.tracing(n)
}

func (f *Flags) tracing(n *Node) error {
	const rateFlag = "distributed-tracing-sampling-rate"
	rate, err := strconv.ParseInt(f.Text(rateFlag), 0, 0)
	if err != nil {
		return fmt.Errorf("--%s must be a number, got %q", rateFlag, f.Text(rateFlag))
	}
	if !f.On("enable-distributed-tracing") {
		return nil
	}
	cfg := tracing.Config{Enabled: true, SamplingRate: int(rate),
		Service: f.Text("distributed-tracing-service-name"), Instance: f.Text("distributed-tracing-instance-id")}
	if err := cfg.Check(); err != nil {
		return err
	}
	cfg.Address = f.Text("distributed-tracing-address")
	if err := cfg.Check(); err != nil { // etcd starts with any address
		n.warnf("tracing is disabled: %v", err)
		return nil
	}
	n.Config.Tracing = cfg
	return nil
}

// optionalDuration returns the value of a flag, or 0. It warns of a negative one, which etcd accepts.
func (f *Flags) optionalDuration(n *Node, name string) (time.Duration, error) {
	d, err := time.ParseDuration(cmp.Or(f.Text(name), "0"))
	if err != nil {
		return 0, fmt.Errorf("--%s must be a duration such as 300ms, got %q", name, f.Text(name))
	}
	if d < 0 {
		n.warnf("--%s is ignored, because it is negative", name)
	}
	return max(d, 0), nil
}
