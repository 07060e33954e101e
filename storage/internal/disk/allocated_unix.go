//go:build unix

package disk

import (
	iofs "io/fs"
	"syscall"
)

// allocatedBytes returns the disk space that a file takes, if the file system tells.
func allocatedBytes(info iofs.FileInfo) (bytes int64, known bool) {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int64(stat.Blocks) * 512, true
	}
	return 0, false
}

// HasOneName reports whether a file is known to have no further hard link.
func HasOneName(info iofs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 1
}

// belongsToProcess reports whether a file is known to be owned by the user of this process.
func belongsToProcess(info iofs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == syscall.Geteuid()
}

// inode returns the number of a file, or 0 if the file system does not tell.
func inode(info iofs.FileInfo) uint64 {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(stat.Ino)
	}
	return 0
}
