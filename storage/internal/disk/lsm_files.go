package disk

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// LSMFiles describes the files of one version of Pebble's LSM.
type LSMFiles struct {
	Tables []TableFile // by level; below level 0 in order of key
	blobs  []blobFile
}

// TableFile describes a table.
type TableFile struct {
	Number      uint64
	Level       int
	First, Last []byte // bounds in the engine's keys; they must not be changed
	Bytes       uint64 // on disk, with an estimate for the values that it refers to
	Virtual     bool   // the rest of a table that an excise has cut

	SeparatedBytes uint64 // of the values that it refers to, uncompressed
	// Pebble reads these some time after it has got the table. Until then Entries is 0.
	Entries, ValueBytes uint64 // ValueBytes includes SeparatedBytes

	file      uint64 // in its name on disk; Number unless it is virtual
	fileBytes uint64
}

type blobFile struct{ number, bytes uint64 }

// WithFiles calls use with the current files, none of which is deleted meanwhile. It reads none of them, and allocates memory for all.
//
// DB.SSTables tells neither of blob files nor of the sizes of references. A version may be read only while something holds
// it, and an iterator does so if the version was current before and after it was opened.
func WithFiles(db *pebble.DB, use func(LSMFiles) error) error {
	version := db.DebugCurrentVersion()
	it, err := db.NewIter(nil)
	if err != nil {
		return err
	}
	if version != db.DebugCurrentVersion() {
		if err := it.Close(); err != nil {
			return err
		}
		return WithFiles(db, use)
	}
	var files LSMFiles
	for level := range version.Levels {
		for t := range version.Levels[level].All() {
			table := TableFile{Number: uint64(t.TableNum), Level: level, file: uint64(t.TableBacking.DiskFileNum),
				First: t.Smallest().UserKey, Last: t.Largest().UserKey,
				Bytes: t.Size + t.EstimatedReferenceSize(), Virtual: t.Virtual, fileBytes: t.TableBacking.Size}
			for _, reference := range t.BlobReferences {
				table.SeparatedBytes += reference.ValueSize
			}
			if t.StatsValid() {
				table.Entries, table.ValueBytes = t.Stats.NumEntries, t.Stats.RawValueSize
			}
			files.Tables = append(files.Tables, table)
		}
	}
	for f := range version.BlobFiles.All() {
		files.blobs = append(files.blobs, blobFile{number: uint64(f.Physical.FileNum), bytes: f.Physical.Size})
	}
	return errors.Join(use(files), it.Close())
}
