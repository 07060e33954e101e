package format1

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableBytesDefault is the size at which a table ends.
const tableBytesDefault = 32 << 20

// output makes a Pebble database of records that come in the order of their keys. It writes each record
// once, into a table of the lowest level: there is no WAL, no memtable and no compaction.
type output struct {
	fs         vfs.FS
	dir        string
	tableBytes uint64
	options    sstable.WriterOptions

	tables    []string
	writer    *sstable.Writer // of the last table; nil if that has ended
	unchecked int             // bytes that were added since its size was read
}

func newOutput(fs vfs.FS, dir string, tableBytes uint64) *output {
	o := pebbleOptions(fs)
	return &output{fs: fs, dir: dir, tableBytes: tableBytes, options: o.MakeWriterOptions(len(o.Levels)-1, pebbleFormat.MaxTableFormat())}
}

// add keeps neither slice.
func (o *output) add(key, value []byte) error {
	if o.writer == nil {
		path := o.fs.PathJoin(o.dir, fmt.Sprintf("table-%d.sst", len(o.tables)))
		f, err := o.fs.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		o.tables = append(o.tables, path)
		o.writer = sstable.NewWriter(objstorageprovider.NewFileWritable(f), o.options)
	}
	if err := o.writer.Set(key, value); err != nil {
		return err
	}
	// The size is too costly to read for every record.
	if o.unchecked += len(key) + len(value); uint64(o.unchecked) < o.tableBytes/32 {
		return nil
	}
	if o.unchecked = 0; o.writer.Raw().EstimatedSize() < o.tableBytes {
		return nil
	}
	return o.endTable()
}

// endTable syncs and closes the last table.
func (o *output) endTable() error {
	w := o.writer
	if o.writer = nil; w == nil {
		return nil
	}
	return w.Close()
}

// close releases the table that an error has left open.
func (o *output) close() { _ = o.endTable() }

// finish makes a database of the tables. Its files are synced, and its folder is not.
//
// Pebble ends the process if it cannot write its manifest. So it writes all but the tables to memory, from
// where they are copied. A full disk is then an error like any other.
func (o *output) finish() error {
	if err := o.endTable(); err != nil {
		return err
	}
	memory := vfs.NewMem()
	db, err := pebble.Open(o.dir, pebbleOptions(tablesOnDisk{FS: memory, disk: o.fs}))
	if err != nil {
		return err
	}
	if len(o.tables) > 0 {
		err = db.Ingest(context.Background(), o.tables)
	}
	if err = errors.Join(err, db.Close()); err != nil {
		return err
	}
	names, err := memory.List(o.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if path := o.fs.PathJoin(o.dir, name); storeFile.MatchString(name) {
			if err := vfs.CopyAcrossFS(memory, path, o.fs, path); err != nil {
				return err
			}
		}
	}
	return nil
}

// tablesOnDisk is a file system in memory, except for what an ingest does with tables.
type tablesOnDisk struct {
	vfs.FS
	disk vfs.FS
}

func (t tablesOnDisk) of(name string) vfs.FS {
	if strings.HasSuffix(name, ".sst") {
		return t.disk
	}
	return t.FS
}

func (t tablesOnDisk) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return t.of(name).Open(name, o...)
}

func (t tablesOnDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return t.of(name).Create(name, category)
}

func (t tablesOnDisk) Stat(name string) (vfs.FileInfo, error) { return t.of(name).Stat(name) }

// Link renames, because not every file system has hard links. An ingest would remove the source next.
func (t tablesOnDisk) Link(source, target string) error { return t.of(source).Rename(source, target) }
