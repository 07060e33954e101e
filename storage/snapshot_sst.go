package storage

import (
	"errors"
	"fmt"
	iofs "io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/cockroachkvs"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
)

// comparer is CockroachDB's, except that it prints no key.
var comparer = func() *pebble.Comparer {
	c := cockroachkvs.Comparer
	c.FormatKey = func(key []byte) fmt.Formatter { return hiddenKey(len(key)) }
	return &c
}()

// hiddenKey is the length of a key, which stands for the key in Pebble's errors and events. These end up in the log.
type hiddenKey int

func (n hiddenKey) Format(s fmt.State, _ rune) { fmt.Fprintf(s, "(a key of %d bytes)", int(n)) }

// incomingDir is the subfolder of the store's folder for the SST files of imports and of restored rows.
const incomingDir = "incoming"

// sstBytes is the size of the content from which an import begins its next file.
const sstBytes = 32 << 20

// incomingBytesPerSync paces the writing. An fsync of the WAL may have to wait for other
// dirty pages.
const incomingBytesPerSync = 512 << 10

// sstWriter writes the SST files of an import, one after the other.
//
// Files with data hold no tombstones: Pebble would compact them again because of these. The
// excise deletes what the span held before.
type sstWriter struct {
	engine     *Engine
	pathPrefix string // of the files' paths
	paths      []string

	writer  *sstable.Writer // of the current file; nil between two files
	written int             // bytes in the current file

	// copies writes the one file with all header copies, which stays open until the installation. It may be nil.
	copies *sstable.Writer
}

func (e *Engine) newSSTWriter(id shard.ID) (*sstWriter, error) {
	path, err := e.newIncomingPath(id)
	if err != nil {
		return nil, err
	}
	return &sstWriter{engine: e, pathPrefix: path}, nil
}

// newIncomingPath returns an unused path in incomingDir, which it creates.
func (e *Engine) newIncomingPath(id shard.ID) (string, error) {
	dir := e.fs.PathJoin(e.cfg.Dir, incomingDir)
	if err := e.fs.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	return e.fs.PathJoin(dir, fmt.Sprintf("%d-%d", id, e.imports.Add(1))), nil
}

// add writes the next data record, whose key in the engine is key, and its header copy.
func (w *sstWriter) add(key []byte, r dataRecord) error {
	if copyKey, header := w.engine.headerCopyOf(r); copyKey != nil {
		if err := w.create(&w.copies); err != nil {
			return err
		}
		if err := w.copies.Set(copyKey, header); err != nil {
			return err
		}
	}
	if w.written >= sstBytes {
		if err := w.close(); err != nil {
			return err
		}
	}
	if err := w.open(); err != nil {
		return err
	}
	w.written += len(key) + len(r.value)
	return w.writer.Set(key, r.value)
}

// endHeaderCopies deletes the old header copies of a span, and those of the data outside of it. A range tombstone
// does not cover the records of its own file.
func (w *sstWriter) endHeaderCopies(span shard.Span, outside []keyBounds) error {
	if !w.engine.hasHeaderCopies() {
		return nil
	}
	for _, bounds := range outside {
		if err := w.deleteRange(headerCopyBounds(bounds.lower, bounds.upper)); err != nil {
			return err
		}
	}
	if err := w.create(&w.copies); err != nil {
		return err
	}
	copies := w.copies
	w.copies = nil
	return errors.Join(copies.DeleteRange(headerCopyBounds(spanBounds(span))), copies.Close())
}

func (w *sstWriter) open() error { return w.create(&w.writer) }

// create begins a file for a writer that is nil.
func (w *sstWriter) create(writer **sstable.Writer) error {
	if *writer != nil {
		return nil
	}
	path := fmt.Sprintf("%s-%d.sst", w.pathPrefix, len(w.paths))
	f, err := w.engine.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w.paths = append(w.paths, path)
	f = &newTableFile{File: f, engine: w.engine, path: path}
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: incomingBytesPerSync})
	*writer = sstable.NewWriter(objstorageprovider.NewFileWritable(f), w.engine.writerOptions())
	return nil
}

// close ends and syncs the current file, if there is one.
func (w *sstWriter) close() error {
	if w.writer == nil {
		return nil
	}
	sst := w.writer
	w.writer, w.written = nil, 0
	return sst.Close()
}

// deleteRange writes a file with nothing but a range tombstone over [lower, upper).
func (w *sstWriter) deleteRange(lower, upper []byte) error {
	if err := w.open(); err != nil {
		return err
	}
	if err := w.writer.DeleteRange(lower, upper); err != nil {
		return err
	}
	return w.close()
}

// writeRecords writes the file with the replica's records: its state, and an empty log that
// begins at its applied index.
func (w *sstWriter) writeRecords(id shard.ID, state *ReplicaState, collected *Collected) error {
	if err := w.open(); err != nil {
		return err
	}
	err := errors.Join(
		w.writer.DeleteRange(transactionBounds(id)),
		w.writer.DeleteRange(recordKey(id, logRecords), recordKey(id, afterLogRecords)),
		w.writer.Set(recordKey(id, stateRecord), appendReplicaState(nil, state)))
	for _, r := range state.transactionRecords() {
		err = errors.Join(err, w.writer.Set(r.key, r.value))
	}
	if key := recordKey(id, collectedRecord); collected != nil {
		err = errors.Join(err, w.writer.Set(key, appendCollected(nil, collected)))
	} else {
		err = errors.Join(err, w.writer.Delete(key))
	}
	err = errors.Join(err, w.writer.Delete(recordKey(id, gcRecord)))
	return errors.Join(err, w.writer.Set(logKey(id, state.Applied), appendAnchor(nil, state.AppliedTerm)), w.close())
}

// writeTombstone writes a file with nothing but the replica tombstone of another shard.
func (w *sstWriter) writeTombstone(id shard.ID, t Tombstone) error {
	if err := w.open(); err != nil {
		return err
	}
	return errors.Join(w.writer.Set(recordKey(id, tombstoneRecord), appendTombstone(nil, t)), w.close())
}

// removeFiles removes all files that the engine has not ingested.
func (w *sstWriter) removeFiles() error {
	err := w.close()
	if w.copies != nil {
		err, w.copies = errors.Join(err, w.copies.Close()), nil
	}
	for _, path := range w.paths {
		if e := w.engine.fs.Remove(path); e != nil && !errors.Is(e, iofs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	w.paths = nil
	return err
}

func (e *Engine) writerOptions() sstable.WriterOptions {
	o := e.sstOptions.MakeWriterOptions(0, e.db.TableFormat())
	o.IndexBlockSize = e.sstOptions.Levels[1].IndexBlockSize // unlike those of a flush, these tables are large and stay
	return o
}

// removeIncoming removes the files of imports that a crash has interrupted.
func (e *Engine) removeIncoming() error {
	dir := e.fs.PathJoin(e.cfg.Dir, incomingDir)
	names, err := e.fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		err = errors.Join(err, e.fs.Remove(e.fs.PathJoin(dir, name)))
	}
	return err
}
