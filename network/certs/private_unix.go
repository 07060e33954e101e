//go:build unix

package certs

import (
	"io/fs"
	"syscall"
)

// isPrivate reports whether only the user and root can use a key. Its group may read a file of root:
// Kubernetes gives secrets to a container's user that way.
func isPrivate(info fs.FileInfo, user int) bool {
	others := info.Mode().Perm() & 0o077
	stat, ok := info.Sys().(*syscall.Stat_t)
	return others == 0 || (others == 0o040 && ok && stat.Uid == 0 && user != 0)
}
