package load

import (
	"os"
	"syscall"
	"testing"
	"time"
)

func TestCPUTimeAgreesWithRusage(t *testing.T) {
	rusage := func() time.Duration {
		var r syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
			t.Fatal(err)
		}
		return time.Duration(r.Utime.Nano() + r.Stime.Nano())
	}
	before := rusage()
	usage, err := ReadUsage([]int{os.Getpid()})
	after := rusage() + time.Millisecond // rusage rounds down
	if err != nil || usage.CPU < before || usage.CPU > after {
		t.Errorf("%v, %v; want %v to %v", usage.CPU, err, before, after)
	}
}
