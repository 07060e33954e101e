package disk

import "syscall"

// yieldCore lets the threads run that wait for this one's core.
func yieldCore() { _, _, _ = syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) }
