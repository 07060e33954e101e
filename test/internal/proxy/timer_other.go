//go:build !linux

package proxy

import (
	"context"
	"time"
)

// timer uses Go's timers.
type timer struct{}

func newTimer() (*timer, error) { return &timer{}, nil }

// sleep returns false if ctx ends first.
func (*timer) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func (*timer) close() {}
