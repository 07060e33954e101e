//go:build !linux

package disk

// yieldCore does nothing here, so compactions never rest.
func yieldCore() {}
