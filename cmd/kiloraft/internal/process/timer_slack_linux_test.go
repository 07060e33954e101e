//go:build !cgo

package process

import (
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func setTimerSlack(t *testing.T, slack time.Duration) {
	_, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0)
	if errno != 0 {
		t.Fatal(errno)
	}
}

func TestTimerSlack(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for name, c := range map[string]struct {
		cpus         int
		before, want time.Duration
	}{
		"default":            {2, linuxTimerSlack, nodeTimerSlack},
		"one CPU":            {1, linuxTimerSlack, linuxTimerSlack},
		"operator's setting": {2, time.Microsecond, time.Microsecond},
	} {
		runtime.GOMAXPROCS(c.cpus)
		setTimerSlack(t, c.before)
		relaxTimers()
		// Each goroutine holds a thread until all have one, so these are old threads and new ones.
		const threads = 50
		var locked, checked sync.WaitGroup
		locked.Add(threads)
		for range threads {
			checked.Go(func() {
				runtime.LockOSThread()
				defer runtime.UnlockOSThread()
				locked.Done()
				locked.Wait()
				if got, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); time.Duration(got) != c.want {
					t.Errorf("%s: a thread has a slack of %v, %v", name, time.Duration(got), err)
				}
			})
		}
		checked.Wait()
		setTimerSlack(t, linuxTimerSlack)
	}
}
