package retry

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Backoff is pauses that double from Min up to Max.
type Backoff struct{ Min, Max time.Duration }

// Pause returns the pause that follows n earlier ones.
func (b Backoff) Pause(n int) time.Duration {
	if b.Min > b.Max>>n {
		return b.Max
	}
	return b.Min << n
}

// Jitter returns a pause between half of d and one and a half, so that those who failed together try apart.
func Jitter(d time.Duration, random uint64) time.Duration {
	return d/2 + time.Duration(random%uint64(d))
}

// IsFinal reports whether a client's request fails until a person acts. Callers add the errors of their own work.
func IsFinal(err error) bool {
	_, invalid := errors.AsType[*shard.InvalidError](err)
	return invalid || errors.Is(err, shard.ErrDenied)
}
