//go:build !linux

package process

// relaxTimers does nothing, because only Linux has a timer slack.
func relaxTimers() {}
