package replica

import (
	"bytes"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/internal/env"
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
// recentKeys stands in for the view where it has the key. So does what was read before the allocation (guard.go), if the
// replica has published no entry since.
//
// One view serves many shards, as in readQueue. The pool is not DiskPool, where writes would wait for scans.
// Each replica is in the queue at most once.
type previousReader struct {
	store  *Store
	recent recentKeys
	pool   env.Queue
	onStep func() // step, bound once

	mu      sync.Mutex
	waiting []*revisionAllocator
	writes  int // that are unread in waiting
	steps   int // submitted or running; not 0 while something waits
}

// previousStepsMax bounds the steps that read at the same time. There is one for each getsPerView writes that
// wait: few large steps are cheapest, and several help when the disk is read.
const previousStepsMax = 8

func (p *previousReader) init(s *Store) {
	p.store, p.pool, p.onStep = s, s.cfg.Env.NewPool("previous values", previousStepsMax), p.step
}

// previousValue is what the leader has found out about the key of a write.
type previousValue struct {
	known   bool
	meta    shard.KeyMeta // zero if the key has no value
	applied uint64        // the published index before the key was read
}

// previousRead is the state of an allocator's readPrevious.
type previousRead struct {
	byKey     []*write // the writes of single keys at the start of batch, by key, and then in the order of batch
	unread    []*write // those that wait for previousReader
	applied   uint64   // the published index when readPrevious was called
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
	a.applied, a.parts, a.restoring, a.unread = published.Applied, published.Parts, published.Restoring(), nil
	singles := a.batch
	if other := slices.IndexFunc(singles, func(w *write) bool { return w.key == nil }); other >= 0 {
		singles = singles[:other]
	}
	a.byKey = append(a.byKey[:0], singles...)
	// Descending: before a seek forward Pebble tries a few steps, which rarely reach the key.
	slices.SortStableFunc(a.byKey, func(a, b *write) int { return bytes.Compare(b.key, a.key) })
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
			a.unread = append(a.unread, w)
		}
	}
	if len(a.unread) == 0 {
		a.advance()
		return
	}
	p := &a.r.store.previous
	p.mu.Lock()
	p.waiting = append(p.waiting, a)
	p.writes += len(a.unread)
	p.unlockAndSubmit()
}

// unlockAndSubmit submits another step if the writes that wait call for one.
func (p *previousReader) unlockAndSubmit() {
	submit := p.steps < previousStepsMax && p.writes > p.steps*getsPerView
	if submit {
		p.steps++
	}
	p.mu.Unlock()
	if submit {
		p.pool.Submit(p.onStep)
	}
}

// step serves about getsPerView writes from one view.
func (p *previousReader) step() {
	if taken := p.take(make([]*revisionAllocator, 0, getsPerView)); len(taken) > 0 {
		p.serve(taken)
	}
	p.mu.Lock()
	p.steps--
	p.unlockAndSubmit()
}

func (p *previousReader) serve(taken []*revisionAllocator) {
	v := p.store.openView()
	for _, a := range taken {
		for _, w := range a.unread {
			switch row, found, err := w.readPrevious(v); {
			case err != nil: // it is left to the machine, which reads the key again
			case found:
				w.learn(row, a.applied)
			default:
				w.learn(shard.Row{}, a.applied)
			}
		}
		a.unread = nil
	}
	if err := v.Close(); err != nil {
		p.store.cfg.Logger.Error("closing a view of the store", "error", err)
	}
	// Proposals that arrive together share a round of the workers, its sync and its messages.
	for _, a := range taken {
		a.advance()
	}
}

// take appends the work of one step to taken.
func (p *previousReader) take(taken []*revisionAllocator) []*revisionAllocator {
	p.mu.Lock()
	defer p.mu.Unlock()
	writes := 0
	for writes < getsPerView && len(taken) < len(p.waiting) {
		a := p.waiting[len(taken)]
		taken, writes = append(taken, a), writes+len(a.unread)
	}
	p.waiting = slices.Delete(p.waiting, 0, len(taken))
	p.writes -= writes
	return taken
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
