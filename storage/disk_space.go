package storage

import (
	"errors"
	"fmt"
	iofs "io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// A write to the WAL cannot be refused: if it fails, the process ends. So whatever can wait leaves
// free space for the WAL and for flushes, in memtables:
//
//   - Replicas do not accept values from clients below the reserve of package placement, which is
//     never smaller than the following two.
//   - Snapshots are refused below diskReserveMemtables.
//   - Compactions are postponed below compactionReserveMemtables. That is less, because they free
//     the space of what was deleted.
const (
	diskReserveMemtables       = 4
	compactionReserveMemtables = 1
	// diskCheckBytes is the number of bytes that an import or a compaction writes between two
	// checks.
	diskCheckBytes = 1 << 20
	// memtablesPerDisk bounds the size of a memtable on a small disk. The reserves then are an
	// eighth of the disk at most.
	memtablesPerDisk = 32
)

// errDiskNearlyFull refuses an import or a compaction that would leave too little space.
var errDiskNearlyFull = errors.New("the disk is nearly full")

// spaceCheck bounds how far one writer of large files fills the disk.
type spaceCheck struct {
	engine         *Engine
	memtables      uint64 // that must stay free
	extraBytes     uint64 // that must be free as well
	uncheckedBytes int    // that may be written before the next check
}

// write returns an error that wraps errDiskNearlyFull if the disk is nearly full. n is the number
// of bytes that are about to be written.
func (c *spaceCheck) write(n int) error {
	if c.uncheckedBytes -= n; c.uncheckedBytes >= 0 {
		return nil
	}
	c.uncheckedBytes = diskCheckBytes
	usage, err := c.engine.fs.GetDiskUsage(c.engine.cfg.Dir)
	reserved := c.memtables*c.engine.memtableBytes + c.extraBytes
	switch {
	case errors.Is(err, vfs.ErrUnsupported), err == nil && usage.TotalBytes == 0:
		return nil // the file system reports no size
	case errors.Is(err, iofs.ErrNotExist):
		return nil // the directory is renamed, which must not fail a compaction
	case err != nil:
		return err
	case usage.AvailBytes < reserved:
		return fmt.Errorf("%w: %d MiB are free, and %d MiB are kept for the log", errDiskNearlyFull, usage.AvailBytes>>20, reserved>>20)
	}
	return nil
}

// DiskSpace returns the size of the store's disk and its free space, in bytes. Both are 0 if they
// are unknown. It asks the file system.
func (e *Engine) DiskSpace() (capacity, available uint64) {
	usage, err := e.fs.GetDiskUsage(e.cfg.Dir)
	if err != nil {
		return 0, 0
	}
	return usage.TotalBytes, min(usage.AvailBytes, usage.TotalBytes)
}

// diskHasRoomForBacklog reports whether L0 may grow deep. Its compaction then needs as much space again, and that of the
// level below, before it frees any.
func (e *Engine) diskHasRoomForBacklog() bool {
	_, available := e.DiskSpace()
	return available >= 3*disk.UnpacedSublevels*e.memtableBytes
}

// diskHasRoomForFlush reports whether a flush that nothing needs may take space.
func (e *Engine) diskHasRoomForFlush() bool {
	space := spaceCheck{engine: e, memtables: memtablesMax + 1} // one for the next WAL
	return space.write(1) == nil
}

// RestoreBallast creates the ballast if it is missing and the disk has space for it. Call it from
// time to time: the ballast is deleted when the disk is full.
func (e *Engine) RestoreBallast() {
	if e.ballast == nil || e.failure() != nil {
		return
	}
	if _, available := e.DiskSpace(); available > 0 {
		e.ballast.Restore(int64(e.memtableBytes), int64(available)-int64(diskReserveMemtables*e.memtableBytes))
	}
}
