package prod

import (
	"time"

	"golang.org/x/sys/unix"
)

// readClock reads CLOCK_MONOTONIC_RAW, which on macOS is mach_continuous_time and goes on while the
// machine sleeps. Go's monotonic clock is mach_absolute_time, which stops. With that a node would
// believe in a lease long after it expired for all others.
func readClock() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts); err != nil {
		panic("read CLOCK_MONOTONIC_RAW: " + err.Error())
	}
	return time.Duration(ts.Nano())
}
