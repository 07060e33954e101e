//go:build !unix

package disk

import iofs "io/fs"

// allocatedBytes returns the disk space that a file takes, if the file system tells.
func allocatedBytes(iofs.FileInfo) (bytes int64, known bool) { return 0, false }

// HasOneName reports whether a file is known to have no further hard link.
func HasOneName(iofs.FileInfo) bool { return false }

// belongsToProcess reports whether a file is known to be owned by the user of this process.
func belongsToProcess(iofs.FileInfo) bool { return false }

// inode returns the number of a file, or 0 if the file system does not tell.
func inode(iofs.FileInfo) uint64 { return 0 }
