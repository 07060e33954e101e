package storage

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// A position says how far a store has come. It is Pebble's next sequence number: every record of a
// commit raises it by one, and so does every ingested table. Open recovers it from the manifest and
// the WAL.
//
// Invariant: on a disk that keeps what it has synced, OpenedPosition after a crash is at least every
// SyncedPosition from before.
//
// The converse does not hold. The manifest notes the newest sequence number at each flush and
// compaction, whether the WAL has it or not. So a position does not prove that the WAL is whole.
type positions struct {
	opened uint64
	// written is the end of the newest commit or ingest. Open recovers it once the WAL is synced.
	// Pebble's own counter would not do: it also counts an ingest that is under way.
	written atomic.Uint64
	synced  atomic.Uint64
}

// OpenedPosition returns the position that Open has recovered, before this process wrote anything.
func (e *Engine) OpenedPosition() uint64 { return e.position.opened }

// SyncedPosition returns a position up to which the store is durable. It never falls. It covers a
// CommitSync before its done callback is called, and an Install before that returns.
func (e *Engine) SyncedPosition() uint64 { return e.position.synced.Load() }

// load reads the position of a database that has just been opened. It is durable, because
// pebble.Open flushes what it replays.
func (p *positions) load(db *pebble.DB) (err error) {
	p.opened, err = disk.NextSeqNum(db)
	p.written.Store(p.opened)
	p.synced.Store(p.opened)
	return err
}

// noteCommit takes note of a committed batch. It returns a position that is durable once the WAL is
// synced up to the batch. before is written as it was before the commit.
func (p *positions) noteCommit(repr []byte, before uint64) uint64 {
	h, ok := batchrepr.ReadHeader(repr)
	if !ok || h.Count == 0 {
		return before // a replay skips a batch without records
	}
	end := uint64(h.SeqNum) + uint64(h.Count)
	advance(&p.written, end)
	return end
}

// noteIngest is Pebble's TableIngested event.
func (p *positions) noteIngest(info pebble.TableIngestInfo) {
	if info.Err == nil {
		advance(&p.written, uint64(info.GlobalSeqNum)+1)
	}
}

// advance makes a at least v.
func advance(a *atomic.Uint64, v uint64) {
	for old := a.Load(); old < v && !a.CompareAndSwap(old, v); old = a.Load() {
	}
}
