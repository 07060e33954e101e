//go:build !unix

package certs

import "io/fs"

// isPrivate takes every key for private. Windows has access lists, and reports each file as readable by all.
func isPrivate(fs.FileInfo, int) bool { return true }
