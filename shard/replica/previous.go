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
//   - Writes of earlier allocations and of earlier leaders. They were applied before the allocation was sent.
//   - An earlier write of the same allocation, or a part that was noted. Then the header says nothing.
//   - A part that was published later. Its decision has a larger revision than the write. So the write is
//     refused, as blocked or as stale, unless it precedes the part in the log.
//   - A later leader. Its entries follow the write, or the write is never applied.
//
// recentKeys stands in for the view where it has the key.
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

// readPrevious reads what the writes of batch replace, and proposes them.
func (a *revisionAllocator) readPrevious() {
	if a.unread = a.r.setRecent(a.batch); len(a.unread) == 0 {
		a.proposeBatch()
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
			previous, err := v.KeyMeta(w.key) // an error is left to the machine, which reads the key again
			w.header.Previous, w.header.HasPrevious = previous, err == nil
		}
		a.unread = nil
	}
	if err := v.Close(); err != nil {
		p.store.cfg.Logger.Error("closing a view of the store", "error", err)
	}
	// Proposals that arrive together share a round of the workers, its sync and its messages.
	for _, a := range taken {
		a.proposeBatch()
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

// setRecent fills in the headers of the puts and deletes at the start of batch from recentKeys, and returns those that need
// a view. A write of another kind is taken to write any key.
func (r *Replica) setRecent(batch []*write) (unread []*write) {
	parts := r.parts.Load()
	if other := slices.IndexFunc(batch, func(w *write) bool { return w.key == nil }); other >= 0 {
		batch = batch[:other]
	}
	byKey := append(make([]*write, 0, getsPerView), batch...)
	// Descending: before a seek forward Pebble tries a few steps, which rarely reach the key.
	slices.SortStableFunc(byKey, func(a, b *write) int { return bytes.Compare(b.key, a.key) })
	for i, w := range byKey {
		if i > 0 && bytes.Equal(w.key, byKey[i-1].key) || parts != nil && anyMayWrite(*parts, w.key) {
			continue
		}
		if w.header.Previous, w.header.HasPrevious = r.recent.Get(w.key); !w.header.HasPrevious {
			unread = append(unread, w)
		}
	}
	return unread
}

func anyMayWrite(parts []*shard.Part, key []byte) bool {
	get := shard.Command{Kind: shard.KindGet, Key: key}
	return slices.ContainsFunc(parts, func(p *shard.Part) bool { return p.Blocks(&get) })
}
