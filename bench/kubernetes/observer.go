package kubernetes

import (
	"fmt"
	"time"
)

// Request is a kind of request of the load.
type Request int

// The values of Request.
const (
	Write Request = iota
	ConsistentList
	Count
	Page
)

// Observer learns of each request when it ends. Its methods are called concurrently.
type Observer interface {
	// Answered is not called for the requests of the warmup.
	Answered(kind Request, latency time.Duration)
	Failed(err error)
}

func (s *step) answered(kind Request, latency time.Duration) {
	if s.Observer != nil {
		s.Observer.Answered(kind, latency)
	}
}

// failed notes a request that has failed with all its attempts.
func (s *step) failed(format string, args ...any) {
	s.findings.add(failedRequest, 1, format, args...)
	if s.Observer != nil {
		s.Observer.Failed(fmt.Errorf(format, args...))
	}
}
