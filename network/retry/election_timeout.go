package retry

import "time"

// assumedElectionTimeout is the default of --election-timeout, for which all constant timeouts were chosen.
const assumedElectionTimeout = time.Second

// ElectionTimeout is a node's --election-timeout. 0 stands for the default.
type ElectionTimeout time.Duration

// Extend adapts a timeout that outlasts a failover at the default election timeout. As in etcd, it allows for two
// election timeouts: etcd's limit for a request, 5 s plus two election timeouts, is Extend(7 * time.Second). A short
// election timeout shortens nothing.
func (e ElectionTimeout) Extend(timeout time.Duration) time.Duration {
	return timeout + 2*max(time.Duration(e)-assumedElectionTimeout, 0)
}
