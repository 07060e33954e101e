package disk

import (
	"errors"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// OptionalLinksFS lets vfs.LinkOrCopy copy on a file system without hard links. Linux reports those with EPERM, which
// Pebble takes for a missing permission that a copy would lack, too.
type OptionalLinksFS struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (fs OptionalLinksFS) Unwrap() vfs.FS { return fs.FS }

// Link implements vfs.FS.
func (fs OptionalLinksFS) Link(source, target string) error {
	err := fs.FS.Link(source, target)
	if errors.Is(err, syscall.EPERM) {
		return &os.LinkError{Op: "link", Old: source, New: target, Err: errors.ErrUnsupported}
	}
	return err
}
