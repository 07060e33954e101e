package backup

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/kiloraft/kiloraft/network/retry"
)

const (
	// busyCopiersMax bounds the copiers that scan or compress. The others wait for the location. More would delay the cluster's writes.
	busyCopiersMax = 2

	// From yieldRevisionsPerSecond on, the copy gives way to the cluster's writes. One copier is busy at a time, with smaller
	// pages, and then all rest for yieldRestFactor times as long. So the copy also slows down when the cluster answers slowly.
	yieldRevisionsPerSecond = 200
	yieldPageBytesMax       = 256 << 10
	yieldRestFactor         = 3
	// yieldRestMax bounds the rest after a page that had to wait for an election.
	yieldRestMax = time.Second
)

// turn is a copier's leave to read one page, or to compress one file.
type turn struct {
	busy      *semaphore.Weighted
	yields    bool
	pageBytes int
	began     time.Time
}

func (f *fullCopy) beginTurn(ctx context.Context) (turn, error) {
	t := turn{busy: f.busy, yields: f.chain.timestamps.revisionsPerSecond() >= yieldRevisionsPerSecond, pageBytes: f.pageBytes}
	if t.yields {
		t.pageBytes = min(t.pageBytes, yieldPageBytesMax)
	}
	if err := t.busy.Acquire(ctx, t.weight()); err != nil {
		return turn{}, context.Cause(ctx)
	}
	t.began = time.Now()
	return t, nil
}

func (t turn) weight() int64 {
	if t.yields {
		return busyCopiersMax
	}
	return 1
}

func (t turn) end(ctx context.Context) {
	if t.yields {
		_ = retry.Sleep(ctx, min(yieldRestFactor*time.Since(t.began), yieldRestMax)) // the next step sees that ctx has ended
	}
	t.busy.Release(t.weight())
}

// throttle waits until the rate allows size more bytes.
func (f *fullCopy) throttle(ctx context.Context, size int) error {
	for ; size > 0; size -= f.pageBytes {
		if err := retry.Sleep(ctx, f.limiter.ReserveN(time.Now(), min(size, f.pageBytes)).Delay()); err != nil {
			return err
		}
	}
	return nil
}
