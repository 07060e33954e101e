//go:build !linux

package child

import "syscall"

// DieWithParent does nothing on this operating system: children of a program that is killed
// continue, and must be stopped by hand.
func DieWithParent(*syscall.SysProcAttr) {}
