package storage

import "errors"

// lsmFiles describes the files of one version of Pebble's LSM.
type lsmFiles struct {
	tables []tableFile // by level; below level 0 in order of key
	blobs  []blobFile
}

type tableFile struct {
	number      uint64
	level       int
	first, last []byte // bounds in the engine's keys; they must not be changed
	bytes       uint64 // on disk, with an estimate for the values that it refers to
	virtual     bool   // the rest of a table that an excise has cut

	separatedBytes uint64 // of the values that it refers to, uncompressed
	// Pebble reads these some time after it has got the table. Until then entries is 0.
	entries, valueBytes uint64 // valueBytes includes separatedBytes
}

type blobFile struct{ number, bytes uint64 }

// withFiles calls use with the current files, none of which is deleted meanwhile. It reads none of them, and allocates memory for all.
//
// DB.SSTables tells neither of blob files nor of the sizes of references. A version may be read only while something holds
// it, and an iterator does so if the version was current before and after it was opened.
func (e *Engine) withFiles(use func(lsmFiles) error) error {
	version := e.db.DebugCurrentVersion()
	it, err := e.db.NewIter(nil)
	if err != nil {
		return err
	}
	if version != e.db.DebugCurrentVersion() {
		if err := it.Close(); err != nil {
			return err
		}
		return e.withFiles(use)
	}
	var files lsmFiles
	for level := range version.Levels {
		for t := range version.Levels[level].All() {
			table := tableFile{number: uint64(t.TableNum), level: level, first: t.Smallest().UserKey, last: t.Largest().UserKey,
				bytes: t.Size + t.EstimatedReferenceSize(), virtual: t.Virtual}
			for _, reference := range t.BlobReferences {
				table.separatedBytes += reference.ValueSize
			}
			if t.StatsValid() {
				table.entries, table.valueBytes = t.Stats.NumEntries, t.Stats.RawValueSize
			}
			files.tables = append(files.tables, table)
		}
	}
	for f := range version.BlobFiles.All() {
		files.blobs = append(files.blobs, blobFile{number: uint64(f.Physical.FileNum), bytes: f.Physical.Size})
	}
	return errors.Join(use(files), it.Close())
}
