package rpc

// etcd's clients do not back off, and a program that calls in a loop asks again as soon as it is refused. A refusal costs gRPC about
// what a get does, so such a loop would take the CPU that the limit is to protect. So the refusals of a flooded limit are delayed. The
// connection is still read: its other calls may be another tenant's.

import (
	"context"
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/access/ratelimit"
)

const (
	// A refusal is delayed by delayPerRefusal for each one that is being delayed, within these bounds. So up to a thousand callers get
	// a thousand refusals a second together.
	delayMin, delayMax = 100 * time.Millisecond, time.Second
	delayPerRefusal    = time.Millisecond
	// delayedMax bounds the refusals that are being delayed, each with a goroutine. Further ones are sent at once.
	delayedMax = 2048
)

// delayRefusal frees the memory of a call and waits, if its error is the refusal of a flooded limit.
func (s *Server) delayRefusal(c *Call, err error) {
	if refusal, ok := errors.AsType[*ratelimit.Refusal](err); !ok || !refusal.Flooded {
		return
	}
	delayed := s.delayed.Add(1)
	defer s.delayed.Add(-1)
	if delayed > delayedMax {
		return
	}
	c.Memory.Close()
	timer := time.NewTimer(refusalDelay(c, delayed))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.Done():
	case <-s.cfg.Stopping:
	}
}

// refusalDelay leaves the caller half of its time. A call that ended by its deadline would not know that it has written nothing.
func refusalDelay(ctx context.Context, delayed int64) time.Duration {
	delay := min(max(time.Duration(delayed)*delayPerRefusal, delayMin), delayMax)
	if deadline, ok := ctx.Deadline(); ok {
		return min(delay, time.Until(deadline)/2)
	}
	return delay
}
