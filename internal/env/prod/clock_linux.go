package prod

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// readClock reads CLOCK_BOOTTIME, which unlike CLOCK_MONOTONIC does not stop while the machine
// is suspended. With a clock that stops, a node would believe in a lease long after it expired
// for all others.
func readClock() time.Duration {
	var ts unix.Timespec
	// unix.ClockGettime would wake the runtime's monitor thread; see package socket.
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		panic("read CLOCK_BOOTTIME: " + errno.Error())
	}
	return time.Duration(ts.Nano())
}
