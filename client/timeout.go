package client

// The router ends each request at Options.Timeout, and says why. A call that waits for anything else, such as a shared
// request, a mutex or a watch, must do both itself: it bounds the wait by expired or withTimeout, and fails with
// gaveUp.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// expired returns a channel that gets a value when Options.Timeout has passed; nil if there is none.
func (c *Client) expired() <-chan time.Time {
	if c.timeout <= 0 {
		return nil
	}
	return time.After(c.timeout)
}

// withTimeout returns a context that ends with Options.Timeout at the latest.
func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.timeout)
}

// gaveUp returns the GaveUpError of a call that has stopped waiting for the shards of a span.
func (c *Client) gaveUp(span shard.Span, cause error) error {
	explained := make(chan *GaveUpError, 1)
	c.router.Explain(span, cause, func(e *GaveUpError) { explained <- e })
	err := <-explained
	c.keys.trimError(err)
	return err
}

// withoutEffect returns the GaveUpError within err, for a call that it has ended before the call's own write. It
// returns nil if there is none.
func withoutEffect(err error) error {
	gaveUp, ok := errors.AsType[*GaveUpError](err)
	if !ok {
		return nil
	}
	own := *gaveUp
	own.Undetermined = false
	return &own
}

// unsentAfter returns the error of the keys that a MultiGet or MultiPut has not sent yet when another one fails with
// err, or nil if the call goes on. Otherwise each portion would take the whole timeout again.
func unsentAfter(err error) error {
	if gaveUp := withoutEffect(err); gaveUp != nil {
		return fmt.Errorf("not sent, because an earlier key has failed: %w", gaveUp)
	}
	return nil
}
