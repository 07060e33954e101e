package child

import "syscall"

// DieWithParent makes the operating system kill a child when the thread that started it ends. So
// the caller locks its goroutine to the thread for as long as the child may live.
func DieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
