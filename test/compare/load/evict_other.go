//go:build !linux

package load

import "errors"

// EvictFiles needs Linux.
func EvictFiles(string) error { return errors.New("a cold page cache needs Linux") }
