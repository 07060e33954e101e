package storage

import (
	"bytes"
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// StageInstall stages the installation of a small snapshot. It deletes the replica's old
// span, its new span, its parts and decisions, and its log, and writes the data, the replicated state and the log's
// anchor. old is empty for a replica without a state. Term, vote and commit index are not
// touched.
func (i *Import) StageInstall(b *Batch, old shard.Span) error {
	if _, err := i.Finish(); err != nil {
		return err
	}
	if !i.Small() {
		return fmt.Errorf("import into shard %d: its content is not small", i.shard)
	}
	for _, bounds := range boundsOutside(i.replacedSpan(old), i.state.Descriptor.Span) {
		b.deleteData(bounds.lower, bounds.upper)
	}
	b.deleteData(spanBounds(i.state.Descriptor.Span))
	b.deleteRange(recordKey(i.shard, logRecords), recordKey(i.shard, afterLogRecords))
	var key []byte
	for _, r := range i.buffered {
		key = r.appendKey(key[:0])
		b.set(key, r.value)
		b.putHeaderCopy(i.engine.headerCopyOf(r))
	}
	b.deleteRange(transactionBounds(i.shard))
	for _, r := range i.state.transactionRecords() {
		b.set(r.key, r.value)
	}
	b.PutCollected(i.shard, i.collected)
	b.PutReplicaState(i.shard, &i.state)
	b.PutGCRecord(i.shard, nil)
	b.putAnchor(i.shard, i.state.Applied, i.state.AppliedTerm)
	if i.absorbed != nil {
		b.PutTombstone(i.absorbed.ID, mergedTombstone(i.absorbed))
	}
	return nil
}

// Install installs a snapshot of any size, by ingesting SST files. It does the same as
// StageInstall and a commit, and is durable when it returns without an error.
//
// The old content is excised. So the new files go to the bottom of the LSM at once, and
// compactions do not write them again, except to separate large values (blob_upkeep.go). Concurrent readers see all of the old content, or
// all of the new, or get ErrReplaced.
//
// Pebble excises one interval of keys, which is the new span. Range tombstones delete the old log,
// and what the replica held outside of the new span.
//
// It blocks on the disk, so do not call it on a worker. An error is either the import's
// own, which Finish returns too, or the engine's failure.
func (i *Import) Install(old shard.Span) error {
	if _, err := i.Finish(); err != nil {
		return err
	}
	if i.ssts == nil {
		if err := i.spill(); err != nil {
			return i.failInstall(err)
		}
		if err := i.ssts.close(); err != nil {
			return i.failInstall(err)
		}
	}
	outside := boundsOutside(i.replacedSpan(old), i.state.Descriptor.Span)
	for _, bounds := range outside {
		if err := i.ssts.deleteRange(bounds.lower, bounds.upper); err != nil {
			return i.failInstall(err)
		}
	}
	if err := i.ssts.endHeaderCopies(i.state.Descriptor.Span, outside); err != nil {
		return i.failInstall(err)
	}
	// The replica has deleted these already. But a store whose WAL was cut may keep the ingest without that.
	if len(old.End) > 0 && i.engine.Gate().IsActive(clusterversion.V10) {
		if err := i.ssts.deleteRange(countBounds(i.shard)); err != nil {
			return i.failInstall(err)
		}
	}
	if err := i.ssts.writeRecords(i.shard, &i.state, i.collected); err != nil {
		return i.failInstall(err)
	}
	if i.absorbed != nil {
		if err := i.ssts.writeTombstone(i.absorbed.ID, mergedTombstone(i.absorbed)); err != nil {
			return i.failInstall(err)
		}
	}
	// An ingest is durable when it returns, independently of the WAL. Without this sync a
	// crash could keep the new state and lose a vote record that was committed before it.
	if err := i.engine.syncWAL(); err != nil {
		return err
	}
	lower, upper := spanBounds(i.state.Descriptor.Span)
	end := i.engine.excises.begin(keyBounds{lower, upper})
	i.engine.dead.forget(i.state.Descriptor.Span, i.highest)
	_, err := i.engine.db.IngestAndExcise(context.Background(), i.ssts.paths, nil, nil, pebble.KeyRange{Start: lower, End: upper})
	end()
	if err == nil {
		err = i.engine.live.noteIngest(i.engine.db)
	}
	if err != nil {
		return i.failInstall(err)
	}
	i.engine.upkeep.schedulePass()
	if i.engine.cfg.Simulated {
		i.engine.quiesce() // the ingest may have rotated the memtable
	}
	// SyncedPosition may pass the ingest only when the commits just before it are durable, too.
	return i.engine.syncWAL()
}

// failInstall stops the engine. It is not known how far the installation got, so nothing
// may go on as if it had not begun.
func (i *Import) failInstall(err error) error {
	i.engine.fail(fmt.Errorf("installation of a snapshot of shard %d: %w", i.shard, err))
	return i.engine.failure()
}

// boundsOutside returns the bounds of the parts of old that lie outside of span. The
// replica held them and does not cover them any more.
func boundsOutside(old, span shard.Span) (parts []keyBounds) {
	if len(old.Start) == 0 && len(old.End) == 0 {
		return nil
	}
	add := func(start, end []byte) {
		if bytes.Compare(start, end) < 0 {
			parts = append(parts, keyBounds{appendDataKey(nil, start), appendDataKey(nil, end)})
		}
	}
	if !old.Overlaps(span) {
		add(old.Start, old.End)
		return parts
	}
	add(old.Start, span.Start)
	add(span.End, old.End)
	return parts
}
