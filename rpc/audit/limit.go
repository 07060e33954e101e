package audit

import (
	"net"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"
)

// A caller's own bucket comes first, so that one who floods does not hide the refusals of others.
const (
	callerRefusalsPerSecond, callerRefusalsBurst = 1, 200
	refusalsPerSecond, refusalsBurst             = 10, 1000
	compactionsEvery, compactionsBurst           = time.Hour, 10
	callersMax                                   = 1024
)

// limiter decides which refusals, compactions and routine calls are recorded. It is not safe for concurrent use.
type limiter struct {
	refusals *rate.Limiter
	callers  *simplelru.LRU[source, *rate.Limiter]
}

// source is one caller's events of one kind.
type source struct {
	kind                    Kind
	host, user, certificate string
	action                  string // of a Routine
}

func newLimiter() *limiter {
	callers, _ := simplelru.NewLRU[source, *rate.Limiter](callersMax, nil) // fails only for a size below 1
	return &limiter{refusals: rate.NewLimiter(refusalsPerSecond, refusalsBurst), callers: callers}
}

func (l *limiter) allows(e *Event, now time.Time) bool {
	s := source{kind: e.Kind, user: e.User, certificate: e.Certificate.Name}
	if e.Kind == Routine {
		s.action = e.Action
	}
	if address, ok := e.From.(*net.TCPAddr); ok {
		s.host = string(address.IP)
	}
	own, ok := l.callers.Get(s)
	if !ok {
		own = rate.NewLimiter(callerRefusalsPerSecond, callerRefusalsBurst)
		if e.Kind != Refusal {
			own = rate.NewLimiter(rate.Every(compactionsEvery), compactionsBurst)
		}
		l.callers.Add(s, own)
	}
	return own.AllowN(now, 1) && (e.Kind != Refusal || l.refusals.AllowN(now, 1))
}
