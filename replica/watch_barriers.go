package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/replica/internal/feed"
	"github.com/kiloraft/kiloraft/shard"
)

// feedBarriers tells a feed of the parts of large deletes. These do not keep the shard from closing. Each is a feed.Barrier from its prepare
// to the last step of its sweep, on all keys that it may write. Swept keys stay held: their events are read from the disk, in one piece.
//
// It belongs to the group's turn.
type feedBarriers struct {
	parts    []*shard.Part
	barriers []*feed.Barrier // of parts; published, so never modified
	// floor is not below the revision of any sweep that has taken a step. Events up to it are not published.
	floor shard.Revision
}

func isLargeDelete(p *shard.Part) bool { return p.Prepare.DeletesAll() }

// stepping is called before a step is applied to the parts. The same batch may end its sweep.
func (b *feedBarriers) stepping(parts []*shard.Part) {
	for _, p := range parts {
		if p.IsSweep() {
			b.floor = max(b.floor, p.SweepRevision())
		}
	}
}

// update returns the barriers of the parts. They are the same pointers as before if only cursors have moved.
func (b *feedBarriers) update(parts []*shard.Part) []*feed.Barrier {
	var large []*shard.Part
	for _, p := range parts {
		if isLargeDelete(p) {
			large = append(large, p)
		}
	}
	if !slices.EqualFunc(large, b.parts, haveSameBarrier) {
		b.parts, b.barriers = large, nil
		for _, p := range large {
			b.barriers = append(b.barriers, barrierOf(p))
		}
	}
	return b.barriers
}

func haveSameBarrier(a, b *shard.Part) bool {
	return a.Attempt() == b.Attempt() && a.Last == b.Last && a.IsSweep() == b.IsSweep()
}

func barrierOf(p *shard.Part) *feed.Barrier {
	barrier := &feed.Barrier{UpTo: p.Last}
	for _, r := range p.Prepare.WrittenKeys() {
		if r.End == nil {
			r.End = append(slices.Clip(r.Start), 0)
		}
		barrier.Spans = append(barrier.Spans, shard.Span(r))
	}
	return barrier
}
