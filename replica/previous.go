package replica

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// previousReader reads what puts and deletes replace, for all leaders of the node.
//
// A version records the create revision and the version number of its key, and these follow from the value
// before. The simple case is that every replica reads that value when it applies the write. That costs three
// reads, each on a worker that many groups wait for. So the leader reads before it proposes, and sends the
// result in machine.Header. The machine does not check it.
//
// Invariant: if a write with Header.Previous takes effect, its key was not written since the view was opened.
// The leader allocates the revisions, then notes the parts of transactions, then opens the view. These could
// write the key:
//
//   - Writes of earlier allocations and of earlier leaders. They were applied before the allocation was sent. If one
//     was still in flight when the batch began, the headers say nothing.
//   - An earlier write of the same allocation, or a part that was noted. Then the header says nothing.
//   - A part that was published later. Its decision has a larger revision than the write. So the write is
//     refused, as blocked or as stale, unless it precedes the part in the log.
//   - A later leader. Its entries follow the write, or the write is never applied.
//   - A restore. If it was published, the header says nothing. One that begins later ends above the write's revision.
//
// recentKeys stands in for the view where it has the key. So does what was read before the allocation (screen.go), if
// the replica has published no entry since.
//
// One view serves many shards, as in readQueue. The pool is not DiskPool, where writes would wait for reads.
type previousReader struct {
	recent recentKeys
	lookupQueue[previousLookup]
}

// previousLookup is a write that waits for previousReader.
type previousLookup struct {
	w *write
	a *revisionAllocator
}

func (p *previousReader) init(s *Store) {
	pool := s.cfg.Env.NewPool("previous values", s.cfg.DiskWorkers)
	p.lookupQueue.init(lookupConfig[previousLookup]{store: s, pool: pool, perStepMax: getsPerView,
		stepsMax: max(s.cfg.DiskWorkers/2, 1), lookUp: previousLookup.read, served: advanceRead})
}

// previousValue is what the leader has found out about the key of a write.
type previousValue struct {
	known   bool
	meta    shard.KeyMeta // zero if the key has no value
	applied uint64        // the published index before the key was read
}

// previousRead is the state of an allocator's readPrevious.
type previousRead struct {
	byKey     []*write     // the writes of single keys at the start of batch, by key, and then in the order of batch
	unread    atomic.Int32 // how many of them wait for previousReader
	applied   uint64       // the published index when readPrevious was called
	parts     []*shard.Part
	restoring bool
}

// reset keeps the buffer of a few writes, so that a replica with few does not allocate.
func (p *previousRead) reset() {
	byKey := p.byKey[:0]
	if clear(byKey[:cap(byKey)]); cap(byKey) > 16 {
		byKey = nil
	}
	*p = previousRead{byKey: byKey}
}

// readPrevious finds out what the writes of single keys at the start of batch replace. A write of another kind is
// taken to write any key.
func (a *revisionAllocator) readPrevious() {
	published, _ := a.r.State()
	a.applied, a.parts, a.restoring = published.Applied, published.Parts, published.Restoring()
	singles := a.batch
	if other := slices.IndexFunc(singles, func(w *write) bool { return w.key == nil }); other >= 0 {
		singles = singles[:other]
	}
	a.byKey = append(a.byKey[:0], singles...)
	// Descending: before a seek forward Pebble tries a few steps, which rarely reach the key.
	slices.SortStableFunc(a.byKey, func(a, b *write) int { return bytes.Compare(b.key, a.key) })
	unread := make([]previousLookup, 0, 16)
	for i, w := range a.byKey {
		if w.previous.known && w.previous.applied == a.applied {
			continue
		}
		w.previous.known = false
		if !w.isGuarded() && a.followsSameKey(i) {
			continue
		}
		if revision, meta, known := a.r.recent.Get(w.key); known && !w.guard.needsValue() {
			w.learn(shard.Row{Revision: revision, KeyMeta: meta}, a.applied)
		} else {
			unread = append(unread, previousLookup{w, a})
		}
	}
	if len(unread) == 0 {
		a.advance()
		return
	}
	a.unread.Store(int32(len(unread)))
	a.r.store.previous.add(unread...)
}

func (l previousLookup) read(v view) {
	switch row, found, err := l.w.readPrevious(v); {
	case err != nil: // it is left to the machine, which reads the key again
	case found:
		l.w.learn(row, l.a.applied)
	default:
		l.w.learn(shard.Row{}, l.a.applied)
	}
}

// advanceRead goes on with the batches whose last lookups a step has served. Proposals that arrive together share a
// round of the workers, its sync and its messages.
func advanceRead(served []previousLookup) {
	for _, l := range served {
		if l.a.unread.Add(-1) == 0 {
			l.a.advance()
		}
	}
}

func (p *previousRead) followsSameKey(i int) bool {
	return i > 0 && bytes.Equal(p.byKey[i].key, p.byKey[i-1].key)
}

// readPrevious reads the row that a write replaces, with its value only if a compare needs that.
func (w *write) readPrevious(v view) (row shard.Row, found bool, err error) {
	if w.guard.needsValue() {
		return v.Row(w.key, shard.MaxRevision)
	}
	return v.RowWithoutValue(w.key)
}

// learn notes the value that a write replaces. The row's Revision is 0 if there is none.
func (w *write) learn(row shard.Row, applied uint64) {
	w.previous = previousValue{known: true, meta: row.KeyMeta, applied: applied}
	w.guard.evaluate(row)
}

// setPrevious fills in the headers for which the invariant holds. It follows readPrevious after the allocation. A guarded write
// with such a header is proposed as a plain one.
func (a *revisionAllocator) setPrevious() {
	for i, w := range a.byKey {
		switch {
		case !w.previous.known || a.restoring:
		case a.followsSameKey(i):
		case len(a.parts) > 0 && anyMayWrite(a.parts, w.key):
		case w.isGuarded() && (!w.guard.holds || len(w.guard.then) > 1):
		default:
			w.header.Previous, w.header.HasPrevious = w.previous.meta, true
		}
	}
}

func anyMayWrite(parts []*shard.Part, key []byte) bool {
	get := shard.Command{Kind: shard.KindGet, Key: key}
	return slices.ContainsFunc(parts, func(p *shard.Part) bool { return p.Blocks(&get) })
}
