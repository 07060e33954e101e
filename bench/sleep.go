package bench

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
)

// Sleep sleeps for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return retry.Sleep(ctx, d) == nil }
