package certs

import (
	"log/slog"
	"net"
	"time"

	"github.com/kiloraft/kiloraft/internal/loglimit"
)

// Refusals logs refused connections with their reasons. It logs up to refusalsLogged in each
// refusalsEvery and counts the others, because any process that reaches the port can cause them.
// It is safe for concurrent use.
type Refusals struct {
	log   *slog.Logger
	limit *loglimit.Limit
}

const (
	refusalsEvery  = 10 * time.Second
	refusalsLogged = 20
)

// NewRefusals returns Refusals that write to log.
func NewRefusals(log *slog.Logger) *Refusals {
	return &Refusals{log: log, limit: loglimit.New(refusalsLogged, refusalsEvery)}
}

// Record logs or counts one refusal.
func (r *Refusals) Record(source net.Addr, reason string) {
	omitted, ok := r.limit.Allow("", time.Now())
	if omitted > 0 {
		r.log.Warn("omitted some rejections from the log", "count", omitted)
	}
	if ok {
		r.log.Warn("rejected a connection or request", "from", source, "reason", reason)
	}
}
