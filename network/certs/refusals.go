package certs

import (
	"log/slog"
	"net"
	"sync"
	"time"
)

// Refusals logs refused connections with their reasons. It logs up to refusalsLogged in each
// refusalsEvery and counts the others, because any process that reaches the port can cause them.
// It is safe for concurrent use.
type Refusals struct {
	Log *slog.Logger

	mu     sync.Mutex
	began  time.Time // when the current period began
	logged int       // in it
	more   int       // not logged in it
}

const (
	refusalsEvery  = 10 * time.Second
	refusalsLogged = 20
)

// Record logs or counts one refusal.
func (r *Refusals) Record(source net.Addr, reason string) {
	r.mu.Lock()
	now := time.Now()
	var skipped int
	if now.Sub(r.began) >= refusalsEvery {
		skipped = r.more
		r.began, r.logged, r.more = now, 0, 0
	}
	suppressed := r.logged >= refusalsLogged
	if suppressed {
		r.more++
	} else {
		r.logged++
	}
	r.mu.Unlock()
	if skipped > 0 {
		r.Log.Warn("omitted some rejections from the log", "count", skipped)
	}
	if !suppressed {
		r.Log.Warn("rejected a connection or request", "from", source, "reason", reason)
	}
}
