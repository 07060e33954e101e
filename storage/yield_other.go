//go:build !linux

package storage

// yieldCore does nothing here, so compactions never rest.
func yieldCore() {}
