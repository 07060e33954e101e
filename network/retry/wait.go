package retry

import (
	"context"
	"time"
)

// Do calls attempt until that does not ask for another, and returns its error. If ctx ends in a pause, Do returns the
// cause.
func Do(ctx context.Context, b Backoff, attempt func() (again bool, err error)) error {
	for n := 0; ; n++ {
		if again, err := attempt(); !again {
			return err
		}
		if err := Sleep(ctx, b.Pause(n)); err != nil {
			return err
		}
	}
}

// Sleep returns nil after d, or the cause of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
