package catalog

// The meta shard has no versions, so from cluster version 16 on the policy keeps its own history, for backups.
//
// The policy's record has the last changes, so a change and its entry are one write. A writer that finds them too large
// first copies them into a ring of records: batch n replaces record n mod policyBatches. That depends only on the
// record that it has read, so all writers of a batch write the same bytes.
//
// Each change names the policy's revision before and after it. So a reader notices where the history ends, whether the
// ring was overwritten, a recovery has come in between, or a change has no entry.

import (
	"encoding/binary"
	"slices"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// The ring takes about 4 MiB, for 40,000 changes of 100 bytes.
	policyBatches    = 512
	policyBatchBytes = 8 << 10
	// differenceBytesMax keeps the policy's record below the limit of a value. A larger change has no entry.
	differenceBytesMax = auth.RecordBytesMax
	// policyChangesBytesMax bounds the differences that PolicyChanges returns, except for the last one that it reads.
	policyChangesBytesMax = 8 << 20

	policyBatchPrefix = string(rune(shard.SystemKeyspace)) + "policy-history/"
)

func policyBatchKey(record uint64) []byte {
	return binary.BigEndian.AppendUint16([]byte(policyBatchPrefix), uint16(record))
}

// policyHistory is what a PolicyRecord has of the history.
type policyHistory struct {
	batches uint64 // that were copied into the ring
	recent  []byte // the later changes, encoded
}

// HasHistory reports whether a change was ever entered into the history.
func (p *PolicyRecord) HasHistory() bool { return len(p.history.recent) > 0 }

// enterChange gives next the history of the current record, and its own change if it has a ChangeUnixNanos.
func (w *policyWriter) enterChange(next *PolicyRecord, done func()) {
	current := w.current
	next.history = current.history
	if next.ChangeUnixNanos == 0 {
		done()
		return
	}
	change := auth.Change{
		Previous: current.Policy.Revision, Revision: next.Policy.Revision, UnixNanos: next.ChangeUnixNanos,
		Difference: auth.Difference(current.Policy, next.Policy),
	}
	if len(change.Difference) > differenceBytesMax {
		done()
		return
	}
	w.makeRoom(&next.history, func() {
		w.do(shard.Command{Kind: shard.KindAllocate, InAnyRole: true}, func(newest shard.Result) {
			change.After = newest.Revision
			next.history.recent = auth.AppendChanges(slices.Clip(next.history.recent), change)
			done()
		})
	})
}

// makeRoom moves the recent changes into the ring if they fill a batch.
func (w *policyWriter) makeRoom(h *policyHistory, done func()) {
	if len(h.recent) < policyBatchBytes {
		done()
		return
	}
	put := shard.Command{Kind: shard.KindPut, Key: policyBatchKey(h.batches % policyBatches), Value: h.recent}
	w.do(put, func(shard.Result) {
		*h = policyHistory{batches: h.batches + 1}
		done()
	})
}

// PolicyChanges returns the changes that have led from an earlier revision of the policy to a record, in order. If the
// history does not reach that far back, it returns the last ones, without a gap.
func (c *Catalog) PolicyChanges(record *PolicyRecord, after uint64, done func([]auth.Change, error)) {
	r := &historyReader{catalog: c, after: after, reached: record.Policy.Revision, done: done}
	r.batches = record.history.batches
	recent, err := auth.DecodeChanges(record.history.recent)
	r.take([][]auth.Change{recent}, err)
}

// historyReader is one call of PolicyChanges. It reads the history backward.
type historyReader struct {
	catalog *Catalog
	after   uint64
	done    func([]auth.Change, error)

	changes []auth.Change // the newest first
	bytes   int           // of their differences
	reached uint64        // the policy's revision before them
	batches uint64        // that precede them
	scanned uint64        // the records of the last scan
}

func (r *historyReader) take(batches [][]auth.Change, err error) {
	if err != nil {
		r.done(nil, err)
		return
	}
	changes := slices.Concat(batches...)
	for len(changes) > 0 && r.wantsMore() && changes[len(changes)-1].Revision == r.reached {
		last := changes[len(changes)-1]
		changes, r.changes = changes[:len(changes)-1], append(r.changes, last)
		r.reached, r.bytes = last.Previous, r.bytes+len(last.Difference)
	}
	if len(batches) == 0 || len(changes) > 0 || !r.wantsMore() || r.batches == 0 {
		slices.Reverse(r.changes)
		r.done(r.changes, nil)
		return
	}
	r.scan()
}

func (r *historyReader) wantsMore() bool {
	return r.reached > r.after && r.bytes < policyChangesBytesMax
}

// scan reads the preceding batches. Each scan is longer than the one before, so the whole ring takes few round trips.
func (r *historyReader) scan() {
	end := (r.batches-1)%policyBatches + 1
	r.scanned = min(4*r.scanned+1, end)
	r.batches -= r.scanned
	span := shard.Span{Start: policyBatchKey(end - r.scanned), End: policyBatchKey(end)}
	decode := func(row shard.Row) ([]auth.Change, error) { return auth.DecodeChanges(row.Value) }
	list(r.catalog, "reading the history of users and roles", span, decode, r.take)
}
