package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
)

// ingestedRowsMin is the size from which rows are worth a table of their own, and its syncs.
const ingestedRowsMin = 512 << 10

// PutRows stages the versions of restored rows.
func (b *Batch) PutRows(rows shard.RestoreRows) {
	for row := range rows.All() {
		b.PutVersion(row.Key, row.Revision, VersionHeader{KeyMeta: row.KeyMeta}, row.Value)
	}
}

// IngestRows is PutRows for a shard that nobody reads. Many rows skip the WAL and the memtable: they go into a table, which Pebble
// links into its last level. Only their header copies and their entries in the lease index are staged in b.
//
// Such rows are visible and durable when the call returns, whatever becomes of b. They are durable only after all earlier commits.
// Views that were opened before do not have them. The call blocks on the disk. If it fails the engine, the commit of b reports that.
func (b *Batch) IngestRows(d *shard.Descriptor, rows shard.RestoreRows) {
	if len(rows) < ingestedRowsMin || !b.engine.ingestRows(d, rows) {
		b.PutRows(rows)
		return
	}
	for row := range rows.All() {
		b.putHeaderCopy(b.engine.headerCopy(row.Key, row.Revision, VersionHeader{KeyMeta: row.KeyMeta}, len(row.Value)))
		if row.Lease != 0 {
			b.putLeaseEntry(row.Lease, row.Key, row.Revision)
		}
	}
}

// ingestRows reports whether it has ingested the rows. A table that cannot be written, as on a full disk, has changed nothing.
func (e *Engine) ingestRows(d *shard.Descriptor, rows shard.RestoreRows) bool {
	path, err := e.newIncomingPath(d.ID)
	if err != nil {
		return false
	}
	if e.writeRowsTable(path, rows) != nil || e.syncWAL() != nil {
		_ = e.fs.Remove(path) // or else the next start does
		return false
	}
	var highest shard.Revision
	for row := range rows.All() {
		highest = max(highest, row.Revision)
	}
	e.dead.forget(d.Span, highest)
	if err = e.db.Ingest(context.Background(), []string{path}); err == nil {
		err = e.live.noteIngest(e.db)
	}
	if err != nil {
		e.fail(fmt.Errorf("ingest of restored rows into shard %d: %w", d.ID, err))
		return false
	}
	e.upkeep.schedulePass()
	if e.cfg.Simulated {
		e.quiesce() // the ingest may have rotated the memtable
	}
	return true
}

// tableBuffers holds *tableBuffer.
var tableBuffers = sync.Pool{New: func() any { return new(tableBuffer) }}

// tableBuffer is a table in memory. Pebble would write each block with a system call of its own.
type tableBuffer struct{ bytes []byte }

func (t *tableBuffer) Write(p []byte) error { t.bytes = append(t.bytes, p...); return nil }
func (t *tableBuffer) Finish() error        { return nil }
func (t *tableBuffer) Abort()               {}

// writeRowsTable writes and syncs a table with the versions of rows.
func (e *Engine) writeRowsTable(path string, rows shard.RestoreRows) error {
	buffer := tableBuffers.Get().(*tableBuffer)
	defer tableBuffers.Put(buffer)
	buffer.bytes = buffer.bytes[:0]
	table := sstable.NewWriter(buffer, e.sstOptions.MakeWriterOptions(lastLevel, e.db.TableFormat()))
	if err := errors.Join(addRows(table, rows), table.Close()); err != nil {
		return err
	}
	f, err := e.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write(buffer.bytes); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func addRows(table *sstable.Writer, rows shard.RestoreRows) error {
	var key, record []byte
	for row := range rows.All() {
		h := VersionHeader{KeyMeta: row.KeyMeta}
		key = appendVersionKey(key[:0], row.Key, row.Revision)
		record = slices.Grow(record[:0], versionHeaderLen(h))[:versionHeaderLen(h)]
		putVersionHeader(record, h)
		record = append(record, row.Value...)
		if err := table.Set(key, record); err != nil {
			return err
		}
	}
	return nil
}
