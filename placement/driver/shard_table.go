package driver

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// shardTable has the shards that nodes have reported.
type shardTable struct {
	byID   map[shard.ID]*shardState
	sorted []*shardState // by ID
	// byStart is in order of start key, which never moves. Two shards have the same one after a merge and a split: the later one is first.
	byStart []*shardState
}

// get returns the state of a descriptor's shard, and adds the shard if it is not there. Call sort
// after shards were added.
func (t *shardTable) get(d *shard.Descriptor) (s *shardState, added bool) {
	if s = t.byID[d.ID]; s != nil {
		return s, false
	}
	s = &shardState{}
	s.Descriptor = *d
	t.byID[d.ID] = s
	t.sorted, t.byStart = append(t.sorted, s), append(t.byStart, s)
	return s, true
}

func (t *shardTable) sort() {
	slices.SortFunc(t.sorted, compareIDs)
	slices.SortFunc(t.byStart, compareStarts)
}

// sortLast is sort after one shard was added. It compares only a few others.
func (t *shardTable) sortLast() {
	place := func(list []*shardState, compare func(a, b *shardState) int) {
		rest, s := list[:len(list)-1], list[len(list)-1]
		i, _ := slices.BinarySearchFunc(rest, s, compare)
		copy(list[i+1:], rest[i:])
		list[i] = s
	}
	place(t.sorted, compareIDs)
	place(t.byStart, compareStarts)
}

func compareIDs(a, b *shardState) int { return cmp.Compare(a.Descriptor.ID, b.Descriptor.ID) }

func compareStarts(a, b *shardState) int {
	x, y := &a.Descriptor, &b.Descriptor
	return cmp.Or(bytes.Compare(x.Span.Start, y.Span.Start), cmp.Compare(y.Epoch.Version, x.Epoch.Version),
		cmp.Compare(x.ID, y.ID))
}

// weight returns the factor by which the number of shards stretches the pauses between work on all of them.
func (t *shardTable) weight() int { return 1 + len(t.sorted)/shardsPerFullPoll }

// linkNeighbours sets Before and After of all shards.
func (t *shardTable) linkNeighbours() {
	var last *placement.Shard
	for _, s := range t.byStart {
		s.Before, s.After = nil, nil
		if last != nil && last.Descriptor.ID != shard.MetaID && bytes.Equal(last.Descriptor.Span.End, s.Descriptor.Span.Start) {
			s.Before, last.After = last, &s.Shard
		}
		last = &s.Shard
	}
}

// provesMerged reports whether the shard at the border of a merge's operation proves that it is done.
func (t *shardTable) provesMerged(op *catalog.Operation) bool {
	above := sort.Search(len(t.byStart), func(i int) bool { return bytes.Compare(t.byStart[i].Descriptor.Span.Start, op.Merge.Key) > 0 })
	return above > 0 && op.MergedBy(&t.byStart[above-1].Descriptor)
}

// dropShards removes shards from the table, and from all that refers to it.
func (d *Driver) dropShards(dropped []*shardState) {
	t := &d.shards
	for _, s := range dropped {
		if m := d.mergeOf(s); m != nil {
			d.dissolve(m)
		}
		delete(t.byID, s.Descriptor.ID)
	}
	gone := func(s *shardState) bool { return t.byID[s.Descriptor.ID] != s }
	t.sorted, t.byStart, d.deferred = slices.DeleteFunc(t.sorted, gone), slices.DeleteFunc(t.byStart, gone), slices.DeleteFunc(d.deferred, gone)
	t.linkNeighbours()
}

// coversUserKeys reports whether every user key is in the span of some shard.
func (t *shardTable) coversUserKeys() bool {
	covered := shard.UserSpan().Start
	for _, s := range t.byStart {
		if s.Descriptor.Span.Contains(covered) {
			covered = s.Descriptor.Span.End
		}
	}
	return !shard.UserSpan().Contains(covered)
}
