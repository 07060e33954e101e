package await

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Result calls start and blocks until its callback is called or ctx ends.
func Result[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	type outcome struct {
		value T
		err   error
	}
	ch := make(chan outcome, 1)
	start(func(v T, err error) { ch <- outcome{v, err} })
	select {
	case o := <-ch:
		return o.value, o.err
	case <-ctx.Done():
		var zero T
		return zero, ctx.Err()
	}
}

// Meta is Result for a read of the meta shard. It returns shortly before the caller's deadline, so
// that the caller learns why there is no answer.
func Meta[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*9/10)
		defer cancel()
	}
	v, err := Result(ctx, start)
	if errors.Is(err, context.DeadlineExceeded) {
		err = &shard.NotLeaderError{Shard: shard.MetaID}
	}
	return v, err
}

// MetaWrite is Meta for a write, which may still take effect after the error.
func MetaWrite[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	v, err := Meta(ctx, start)
	var silent *shard.NotLeaderError
	if errors.As(err, &silent) {
		err = fmt.Errorf("%w: %w", silent, shard.ErrUndetermined)
	}
	return v, err
}
