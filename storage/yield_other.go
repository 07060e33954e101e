//go:build !linux

package storage

// yieldCore does nothing here, so compactions are not paced.
func yieldCore() {}
