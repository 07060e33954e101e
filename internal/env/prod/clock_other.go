//go:build !linux && !darwin

package prod

import "time"

var processStart = time.Now()

// readClock reads Go's monotonic clock, which stops during suspend on some systems.
func readClock() time.Duration { return time.Since(processStart) }
