package transport

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// raft assumes that a node keeps what it has synced. A node that starts from a snapshot of its disk has forgotten
// votes and acknowledgements, and cannot tell. With its vote a replica that lacks committed entries could be elected.
//
// So nodes are witnesses of each other's stores:
//
//   - A node tells how far its store is synced, right behind the messages that rely on it.
//   - The receiver keeps the highest such position as its mark of that node, with the incarnation.
//   - A handshake carries the store's lineage: where each of its last starts has found it. If the start after the
//     mark's incarnation has found less than the mark, the store went back in time.
//
// The present position alone would not do. A store that went back writes, too, and soon passes the mark.
//
// Invariant: a node exchanges no message with a store that lacks anything which that store has told it of. A node
// that has restarted since knows the marks that it had saved. A node that has not seen the lost part
// notices nothing.

// Witness has this store's lineage and the marks of other nodes' stores. It is safe for concurrent use. A nil
// Witness tells nothing, and refuses nobody.
type Witness struct {
	engine  *storage.Engine
	env     env.Env
	lineage storage.Lineage

	mu       sync.Mutex
	marks    map[shard.NodeID]*mark
	refusals map[shard.NodeID]StoreRefusal
}

// mark is a storage.Mark whose position grows without a lock.
type mark struct {
	incarnation, nonce uint64
	position           atomic.Uint64
	saved              storage.Mark // guarded by Witness.mu
}

func (m *mark) current() storage.Mark {
	return storage.Mark{Incarnation: m.incarnation, Nonce: m.nonce, Position: m.position.Load()}
}

// advance notes a position that the store has synced. m may be nil.
func (m *mark) advance(position uint64) {
	if m == nil {
		return
	}
	for old := m.position.Load(); old < position && !m.position.CompareAndSwap(old, position); old = m.position.Load() {
	}
}

// past is what a node says about its store in a handshake.
type past struct {
	lineage storage.Lineage
	// position is how far the store is synced. It is 0 where positions that were told later may arrive earlier: in
	// a reply, and on a stream for a snapshot.
	position uint64
}

// StoreRefusal is the last refusal of a process because of its store.
type StoreRefusal struct {
	Node    shard.NodeID
	Address string // that the refused process has advertised
	Reason  Reason // StaleIncarnation, CopiedStore or WentBack
	At      time.Duration
}

// NewWitness returns the witness of a store. The start of this process must be in the store.
func NewWitness(e *storage.Engine, environment env.Env) (*Witness, error) {
	lineage, err := e.Lineage()
	return &Witness{engine: e, env: environment, lineage: lineage, marks: map[shard.NodeID]*mark{}, refusals: map[shard.NodeID]StoreRefusal{}}, err
}

// Position returns the position to tell other nodes; 0 if there is none.
func (w *Witness) Position() uint64 {
	if w == nil {
		return 0
	}
	return w.engine.SyncedPosition()
}

// ownPast returns the past for a handshake, or nil.
func (w *Witness) ownPast(position uint64) *past {
	if w == nil {
		return nil
	}
	return &past{lineage: w.lineage, position: position}
}

// admit checks the store of another node's process, and returns the mark for its positions. p is nil if the
// node has said nothing of its past.
func (w *Witness) admit(node shard.NodeID, incarnation uint64, p *past) (*mark, *RefusedError) {
	if w == nil {
		return nil, nil
	}
	if p == nil {
		p = &past{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.markOf(node)
	if err != nil {
		return nil, refuse(NotReady, "what this node knows of the store of node %d cannot be read: %v", node, err)
	}
	if refused := p.check(node, incarnation, m.current()); refused != nil {
		return nil, refused
	}
	if incarnation != m.incarnation {
		m = &mark{incarnation: incarnation, nonce: p.lineage.Nonce(incarnation), saved: m.saved}
		w.marks[node] = m
		delete(w.refusals, node)
	}
	m.advance(p.position)
	return m, nil
}

// AdmitLocal checks the store of a node that runs in this process, as a handshake would. other is that node's
// witness. The transport calls advance for each message that arrives, with other's Position when it was sent.
func (w *Witness) AdmitLocal(node shard.NodeID, incarnation uint64, other *Witness) (advance func(position uint64), refused *RefusedError) {
	var p *past
	if other != nil {
		p = &past{lineage: other.lineage}
	}
	m, refused := w.admit(node, incarnation, p)
	return m.advance, refused
}

// check returns a refusal unless a store with this past, in the given incarnation, has passed through seen.
func (p *past) check(node shard.NodeID, incarnation uint64, seen storage.Mark) *RefusedError {
	switch {
	case incarnation < seen.Incarnation:
		return refuse(WentBack, "node %d is at start %d of its store, and start %d was seen before", node, incarnation, seen.Incarnation)
	case incarnation == seen.Incarnation && p.lineage.Nonce(incarnation) != seen.Nonce:
		return refuse(WentBack, "node %d is at start %d of its store, and another start with that number was seen before", node, incarnation)
	case incarnation == seen.Incarnation && p.position != 0 && p.position < seen.Position, // a machine was resumed with its memory
		incarnation > seen.Incarnation && !p.lineage.Contains(seen):
		return refuse(WentBack, "node %d had synced its store up to position %d in start %d, and the store does not have that", node, seen.Position, seen.Incarnation)
	}
	return nil
}

// markOf is called under mu.
func (w *Witness) markOf(node shard.NodeID) (*mark, error) {
	if m := w.marks[node]; m != nil {
		return m, nil
	}
	saved, err := w.engine.MarkOf(node)
	if err != nil {
		return nil, err
	}
	m := &mark{incarnation: saved.Incarnation, nonce: saved.Nonce, saved: saved}
	m.position.Store(saved.Position)
	w.marks[node] = m
	return m, nil
}

// Save writes the marks that have changed. They are durable with the store's next sync. Calls must not overlap.
func (w *Witness) Save() error {
	if w == nil {
		return nil
	}
	var b *storage.Batch
	w.mu.Lock()
	for _, node := range slices.Sorted(maps.Keys(w.marks)) {
		if m := w.marks[node]; m.current() != m.saved {
			if b == nil {
				b = w.engine.NewBatch()
			}
			m.saved = m.current()
			b.PutMark(node, m.saved)
		}
	}
	w.mu.Unlock()
	if b == nil {
		return nil
	}
	return w.engine.Commit(b)
}

// noteRefusal keeps a refusal for Refusals, if it is about the store.
func (w *Witness) noteRefusal(node shard.NodeID, address string, why *RefusedError) {
	if w == nil || !why.Reason.ConcernsStore() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.refusals) < identitiesMax {
		w.refusals[node] = StoreRefusal{Node: node, Address: address, Reason: why.Reason, At: w.env.Now()}
	}
}

// Refusals returns the last refusal of each node that has not been admitted with a new incarnation since, in order
// of node.
func (w *Witness) Refusals() []StoreRefusal {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.SortedFunc(maps.Values(w.refusals), func(a, b StoreRefusal) int { return cmp.Compare(a.Node, b.Node) })
}
