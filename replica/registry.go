package replica

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/replica/internal/maintenance"
	"github.com/kiloraft/kiloraft/shard"
)

// registry finds a node's replicas: by shard ID for every request, and by key to redirect a
// request that was sent to the wrong shard.
type registry struct {
	parts [64]struct {
		mu       sync.RWMutex
		replicas map[shard.ID]*Replica
	}
	changes atomic.Uint64 // grows after every change of parts
	sorted  atomic.Pointer[sortedReplicas]

	// The index by key is rebuilt by the first look-up after descriptors have changed:
	// changes occur in bursts, and few of them are followed by a look-up.
	stale   atomic.Bool
	mu      sync.Mutex
	byStart []indexEntry // in order of start
}

// sortedReplicas is the list that all returns, until the registry changes.
type sortedReplicas struct {
	changes  uint64
	list     []*Replica             // in order of shard ID
	trackers []*maintenance.Tracker // of list
	closed   []*closed.Replica      // of list
}

type indexEntry struct {
	start   []byte
	replica *Replica
}

func (g *registry) put(r *Replica) {
	p := &g.parts[uint64(r.shardID)%uint64(len(g.parts))]
	p.mu.Lock()
	if p.replicas == nil {
		p.replicas = make(map[shard.ID]*Replica)
	}
	p.replicas[r.shardID] = r
	p.mu.Unlock()
	g.changes.Add(1)
	g.stale.Store(true)
}

// remove removes r, unless a later replica of its shard has taken its place.
func (g *registry) remove(r *Replica) {
	p := &g.parts[uint64(r.shardID)%uint64(len(g.parts))]
	p.mu.Lock()
	if p.replicas[r.shardID] == r {
		delete(p.replicas, r.shardID)
	}
	p.mu.Unlock()
	g.changes.Add(1)
	g.stale.Store(true)
}

func (g *registry) get(id shard.ID) (*Replica, bool) {
	p := &g.parts[uint64(id)%uint64(len(g.parts))]
	p.mu.RLock()
	r, ok := p.replicas[id]
	p.mu.RUnlock()
	return r, ok
}

// all returns the replicas in order of shard ID. Callers share the slice and must not modify it: with
// thousands of replicas, sorting costs more than what most callers do with them.
func (g *registry) all() []*Replica { return g.inOrder().list }

func (g *registry) inOrder() *sortedReplicas {
	changes := g.changes.Load() // before the parts are read: a change in the meantime makes the list stale
	if s := g.sorted.Load(); s != nil && s.changes == changes {
		return s
	}
	var all []*Replica
	for i := range g.parts {
		p := &g.parts[i]
		p.mu.RLock()
		for _, r := range p.replicas { //order-free: sorted below
			all = append(all, r)
		}
		p.mu.RUnlock()
	}
	slices.SortFunc(all, func(a, b *Replica) int { return cmp.Compare(a.shardID, b.shardID) })
	s := &sortedReplicas{changes, all, make([]*maintenance.Tracker, len(all)), make([]*closed.Replica, len(all))}
	for i, r := range all {
		s.trackers[i], s.closed[i] = r.tracker, &r.closed
	}
	g.sorted.Store(s)
	return s
}

// overlapping returns a shard that has a replica here whose span overlaps span, and is not among the exceptions.
func (g *registry) overlapping(span shard.Span, except ...shard.ID) (shard.ID, bool) {
	for _, r := range g.all() {
		if d := r.descriptor.Load(); d != nil && d.Span.Overlaps(span) && !slices.Contains(except, d.ID) {
			return d.ID, true
		}
	}
	return 0, false
}

// covering returns the replica in whose span the command begins, or nil if there is none here.
func (g *registry) covering(c *shard.Command) *Replica {
	byStart, first := g.index(), c.RoutingKey()
	i := sort.Search(len(byStart), func(i int) bool { return bytes.Compare(byStart[i].start, first) > 0 })
	// Spans may overlap while a replica lags behind a split: the replica that covers the key
	// may be a little earlier in the index. If it is further away the client is told that the
	// shard is not here, and asks again.
	for k := i - 1; k >= 0 && k >= i-3; k-- {
		if d := byStart[k].replica.descriptor.Load(); d != nil && beginsIn(c, d.Span) {
			return byStart[k].replica
		}
	}
	return nil
}

// within yields the replicas that overlap a span, with their descriptors, in order of start. It may leave out one that
// lags behind a split.
func (g *registry) within(span shard.Span) iter.Seq2[*Replica, *shard.Descriptor] {
	return func(yield func(*Replica, *shard.Descriptor) bool) {
		byStart := g.index()
		i := sort.Search(len(byStart), func(i int) bool { return bytes.Compare(byStart[i].start, span.Start) > 0 })
		for _, e := range byStart[max(i-1, 0):] {
			d := e.replica.descriptor.Load()
			if bytes.Compare(e.start, span.End) >= 0 || (d.Span.Overlaps(span) && !yield(e.replica, d)) {
				return
			}
		}
	}
}

func (g *registry) index() []indexEntry {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stale.Swap(false) {
		g.rebuild()
	}
	return g.byStart
}

func (g *registry) rebuild() {
	byStart := make([]indexEntry, 0, len(g.byStart)+1)
	for _, r := range g.all() {
		if d := r.descriptor.Load(); d != nil {
			byStart = append(byStart, indexEntry{start: d.Span.Start, replica: r})
		}
	}
	slices.SortStableFunc(byStart, func(a, b indexEntry) int { return bytes.Compare(a.start, b.start) })
	g.byStart = byStart
}

// beginsIn reports whether a command begins in a span: its key lies there, or the first key
// that its scan may return. End bounds are exclusive, so a reverse scan may begin at the
// span's own end.
func beginsIn(c *shard.Command, s shard.Span) bool {
	if c.Kind == shard.KindScan && c.Reverse {
		return bytes.Compare(s.Start, c.End) < 0 && bytes.Compare(c.End, s.End) <= 0
	}
	return s.Contains(c.RoutingKey())
}
