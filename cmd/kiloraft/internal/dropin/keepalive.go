package dropin

import (
	"cmp"
	"errors"
	"time"
)

const (
	// These are etcd's defaults.
	keepaliveMinTime  = 5 * time.Second
	keepaliveInterval = 2 * time.Hour
	keepaliveTimeout  = 20 * time.Second

	// pingIdleMax is that of api.ServerOptions, whose pings keep idle connections open through a load balancer.
	pingIdleMax = 20 * time.Second
)

// keepalive configures the pings on the client port. An unresponsive client is disconnected as late as by etcd, even if
// it is pinged sooner. A minimum above the default is not enforced, because that could only disconnect working clients.
func (f *Flags) keepalive(n *Node) error {
	minTime, minTimeErr := f.optionalDuration(n, "grpc-keepalive-min-time")
	interval, intervalErr := f.optionalDuration(n, "grpc-keepalive-interval")
	timeout, timeoutErr := f.optionalDuration(n, "grpc-keepalive-timeout")
	if err := errors.Join(minTimeErr, intervalErr, timeoutErr); err != nil {
		return err
	}
	m := n.Config.Member
	m.ClientPingMin = min(minTime, keepaliveMinTime)
	isDisabled := (interval == 0 && f.Given("grpc-keepalive-interval")) ||
		(timeout == 0 && f.Given("grpc-keepalive-timeout"))
	if isDisabled || (interval == 0 && timeout == 0) {
		return nil
	}
	interval = cmp.Or(interval, keepaliveInterval)
	m.PingIdle = min(interval, pingIdleMax)
	m.PingTimeout = interval - m.PingIdle + cmp.Or(timeout, keepaliveTimeout)
	return nil
}
