package storage

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// These are the guards of Open, for code that reads a store which Open refuses.

// Lock takes the lock that every release holds while it has the store in dir open. The caller closes
// it. Errors wrap ErrLocked or ErrUnusable.
func Lock(fs vfs.FS, dir string) (*pebble.Lock, error) { return lockDirectory(fs, dir) }

// CheckManifest returns an error if Pebble would open the store in dir without its newest files, because its
// manifest is corrupt before the last record.
func CheckManifest(fs vfs.FS, dir string) error { return disk.CheckManifest(fs, dir) }
