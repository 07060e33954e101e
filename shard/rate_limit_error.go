package shard

import (
	"fmt"
	"math"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/words"
)

// RateLimitError: the request exceeds the rate of a prefix or of a user on this node. Nothing was done. Try again after RetryAfter. It
// wraps ErrBusy.
type RateLimitError struct {
	Prefix string // a user key; empty for the limit of a user
	User   string
	Rate   uint64 // requests per second
	// RetryAfter is the time until the limit admits the next request, which may be another caller's.
	RetryAfter time.Duration
}

func (e *RateLimitError) Error() string {
	const charactersMax = 64
	kind, name := "prefix", e.Prefix
	if e.User != "" {
		kind, name = "user", e.User
	}
	return fmt.Sprintf(`too many requests: %s "%s" is limited to %s per second; send fewer, or raise its rate with `+"`kiloraft limit set`",
		kind, AbbreviateUserKey([]byte(name), charactersMax), words.Count(e.Rate))
}

// Unwrap returns ErrBusy.
func (e *RateLimitError) Unwrap() error { return ErrBusy }

func appendRateLimit(b []byte, e *RateLimitError) []byte {
	b = codec.AppendBytes(codec.AppendBytes(b, e.Prefix), e.User)
	return codec.AppendUvarints(b, e.Rate, uint64(max(0, e.RetryAfter)))
}

func (r *reader) rateLimit() *RateLimitError {
	return &RateLimitError{Prefix: string(r.Bytes()), User: string(r.Bytes()), Rate: r.Uvarint(), RetryAfter: time.Duration(min(r.Uvarint(), math.MaxInt64))}
}
