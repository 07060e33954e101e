package cputest

import (
	"syscall"
	"time"
)

// Used returns the CPU time that the process has used. Unlike real time it does not depend on the
// machine's other load.
func Used() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
