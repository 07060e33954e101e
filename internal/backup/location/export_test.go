package location

import "time"

// Hasty returns options with which a bucket hardly pauses between attempts.
func (o Options) Hasty(stall, patience time.Duration) Options {
	o.timing = &timing{stall: stall, patience: patience, pause: time.Millisecond}
	return o
}
