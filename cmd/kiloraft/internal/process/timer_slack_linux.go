package process

import (
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The timer slack is how late Linux may end a sleep or a timeout of a thread.
//
// Each sync wakes the runtime's monitor thread (sysmon), which then sleeps for 20 µs at a time until the process is
// idle. Under a light load that takes a tenth of a node's CPU time, and a larger slack saves most of it. The slack does
// not delay messages or syncs, which end their waits at once. Leases read the clock, so none relies on a punctual timer.
const (
	linuxTimerSlack = 50 * time.Microsecond
	nodeTimerSlack  = time.Millisecond
)

// relaxTimers sets the timer slack of all threads, and new threads inherit it. It leaves the slack alone in three cases:
//
//   - The process has one CPU, so all goroutines wait for the monitor thread while one of them syncs.
//   - The operator has chosen a slack, for example with systemd's TimerSlackNSec.
//   - The binary was built with cgo, so Go cannot reach all threads. Releases are built without it.
func relaxTimers() {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(slack) != linuxTimerSlack || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(nodeTimerSlack), 0)
}
