package location

import (
	"net/http"
	"time"
)

// Hasty returns options with which a bucket hardly pauses between attempts.
func (o Options) Hasty(stall, patience time.Duration) Options {
	o.timing = &timing{stall: stall, patience: patience, pause: time.Millisecond}
	return o
}

// InProcess returns options with which no request reaches the network.
func (o Options) InProcess(transport http.RoundTripper) Options {
	o.transport = transport
	return o
}
