package disk

import (
	"errors"
	iofs "io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// What Pebble passes to Create for the files of compactions and of rewrites of blob files. Flushes have another category.
const (
	CompactionCategory  vfs.DiskWriteCategory = "pebble-compaction"
	BlobRewriteCategory vfs.DiskWriteCategory = "pebble-blob-file-rewrite"
)

// RetainedBatchBytes is the capacity up to which Pebble keeps the buffer of a closed batch.
const RetainedBatchBytes = 1 << 20

// IsDamage reports whether an error of pebble.Open or CheckBlobFiles means that files are missing or corrupt.
func IsDamage(err error) bool {
	if pebble.IsCorruptionError(err) || errors.Is(err, pebble.ErrDBDoesNotExist) || errors.Is(err, pebble.ErrDBNotPristine) {
		return true
	}
	// Pebble's comparison of the tables with the manifest does not mark its errors.
	return errors.Is(err, iofs.ErrNotExist) || strings.Contains(err.Error(), "object size mismatch")
}

// NextSeqNum returns the sequence number of the next write to a database that has no open snapshot.
func NextSeqNum(db *pebble.DB) (uint64, error) {
	only := db.NewSnapshot() // Pebble shows its sequence number only as that of the earliest snapshot
	next := uint64(db.Metrics().Snapshots.EarliestSeqNum)
	return next, only.Close()
}

// UsedBytes is Pebble's DiskSpaceUsage with two corrections. That has only the blob files that were written since the
// engine was opened, and it has the current WAL with the size at which the file was opened.
func UsedBytes(m *pebble.Metrics) int64 {
	blobs := m.BlobFiles.LiveSize - m.BlobFiles.Local.LiveSize // right also if the latter has fallen below 0
	return int64(m.DiskSpaceUsage() + blobs + m.WAL.Size - min(m.WAL.Size, m.WAL.PhysicalSize))
}
