package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/feed"
)

// feedHolds tells a feed of the parts of large deletes. These do not keep the shard from closing. Each is a feed.Hold from its prepare
// to the last step of its sweep, on all keys that it may write. Swept keys stay held: their events are read from the disk, in one piece.
//
// It belongs to the group's turn.
type feedHolds struct {
	parts []*shard.Part
	holds []*feed.Hold // of parts; published, so never modified
	// floor is not below the revision of any sweep that has taken a step. Events up to it are not published.
	floor shard.Revision
}

func isLargeDelete(p *shard.Part) bool { return p.Prepare.DeletesAll() }

// stepping is called before a step is applied to the parts. The same batch may end its sweep.
func (h *feedHolds) stepping(parts []*shard.Part) {
	for _, p := range parts {
		if p.IsSweep() {
			h.floor = max(h.floor, p.SweepRevision())
		}
	}
}

// update returns the holds of the parts. They are the same pointers as before if only cursors have moved.
func (h *feedHolds) update(parts []*shard.Part) []*feed.Hold {
	var large []*shard.Part
	for _, p := range parts {
		if isLargeDelete(p) {
			large = append(large, p)
		}
	}
	if !slices.EqualFunc(large, h.parts, holdTheSame) {
		h.parts, h.holds = large, nil
		for _, p := range large {
			h.holds = append(h.holds, holdOf(p))
		}
	}
	return h.holds
}

func holdTheSame(a, b *shard.Part) bool {
	return a.Attempt() == b.Attempt() && a.Last == b.Last && a.IsSweep() == b.IsSweep()
}

func holdOf(p *shard.Part) *feed.Hold {
	hold := &feed.Hold{UpTo: p.Last}
	for _, r := range p.Prepare.WrittenKeys() {
		if r.End == nil {
			r.End = append(slices.Clip(r.Start), 0)
		}
		hold.Spans = append(hold.Spans, shard.Span(r))
	}
	return hold
}
