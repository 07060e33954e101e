package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// An open file can be written and synced after its name was deleted, so Pebble does not notice that. The checks here
// look for the files by name, as the next start will. They report only what is certain: any other error of the file
// system counts as a file that is there.

// MissingManifest returns the name of the current manifest if that name no longer leads to the file, and otherwise "".
func (fs *WALFS) MissingManifest() string {
	open := fs.manifest.Load()
	if open == nil {
		return ""
	}
	info, err := fs.Stat(fs.PathJoin(fs.Dir, open.name))
	missing := errors.Is(err, iofs.ErrNotExist) || (err == nil && inode(info) != open.inode)
	if !missing || fs.manifest.Load() != open { // Pebble deletes a manifest that it has replaced
		return ""
	}
	return open.name
}

// fileIdentity tells a file from a copy that has taken its name.
type fileIdentity struct {
	name  string
	inode uint64
}

// MissingWAL returns the name of an unflushed WAL that was deleted, emptied or replaced, and otherwise "". m is a
// recent result of db.Metrics.
func (fs *WALFS) MissingWAL(db *pebble.DB, m *pebble.Metrics) string {
	for _, wal := range fs.unflushedWALs(m) {
		isSame := func(other LogLength) bool { return other.File == wal.File }
		// The WAL may have been flushed and reused since m was taken.
		if fs.isMissing(wal) && slices.ContainsFunc(fs.unflushedWALs(db.Metrics()), isSame) {
			return WALName(wal.File)
		}
	}
	return ""
}

func (fs *WALFS) unflushedWALs(m *pebble.Metrics) []LogLength {
	wals := fs.Recorder.Current().WALs
	return wals[max(0, len(wals)-int(m.WAL.Files)):]
}

// isMissing reads the first header, because a truncated file gets its size back with the next write.
func (fs *WALFS) isMissing(wal LogLength) bool {
	f, err := fs.FS.Open(fs.PathJoin(fs.Dir, WALName(wal.File)))
	if err != nil {
		return errors.Is(err, iofs.ErrNotExist)
	}
	defer f.Close()
	if wal.Bytes == 0 {
		return false
	}
	var header [walShortHeaderBytes]byte
	if _, err := f.ReadAt(header[:], 0); err != nil {
		return errors.Is(err, io.EOF)
	}
	return binary.LittleEndian.Uint32(header[7:]) != uint32(wal.File)
}

// MissingTable returns the name of a table or blob file of db that is not in the directory, and otherwise "".
func (fs *WALFS) MissingTable(db *pebble.DB) (missing string) {
	check := func(number uint64, suffix string) {
		name := fmt.Sprintf("%06d%s", number, suffix)
		if _, err := fs.Stat(fs.PathJoin(fs.Dir, name)); errors.Is(err, iofs.ErrNotExist) {
			missing = name
		}
	}
	_ = WithFiles(db, func(files LSMFiles) error {
		for _, table := range files.Tables {
			check(table.file, ".sst")
		}
		for _, blob := range files.blobs {
			check(blob.number, blobSuffix)
		}
		return nil
	})
	return missing
}
