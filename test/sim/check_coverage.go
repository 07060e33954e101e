package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// coverage is the newest applied descriptor of every shard that was not absorbed.
type coverage struct {
	newest        []shard.Descriptor // in order of span
	changed       bool               // a span changed since the last check
	formerBorders [][]byte           // the start keys of absorbed shards
}

// newestDescriptors returns the descriptors of all shards. The caller must not change them.
func (ck *Checker) newestDescriptors() []shard.Descriptor { return ck.coverage.newest }

// setInitialShards sets the shards with which a cluster starts.
func (ck *Checker) setInitialShards(ds []shard.Descriptor) {
	for i := range ds {
		ck.coverage.newest = append(ck.coverage.newest, ds[i].Clone())
	}
	ck.coverage.changed = true
	ck.coverage.sort()
}

// recordDescriptor records a descriptor that a replica has applied. All replicas must agree on
// the span of a version, and on the descriptor of an epoch.
func (ck *Checker) recordDescriptor(node string, d *shard.Descriptor) {
	c := &ck.coverage
	i := slices.IndexFunc(c.newest, func(n shard.Descriptor) bool { return n.ID == d.ID })
	if merge := ck.merges.absorbed[d.ID]; merge != nil {
		if last := merge.right.Epoch; d.Epoch.Version > last.Version || d.Epoch.ConfVersion > last.ConfVersion {
			ck.Fail("%s shard %d goes on to epoch %v, and shard %d has absorbed it at epoch %v", node, d.ID, d.Epoch, merge.commit.shard, last)
		}
		return
	}
	if i < 0 {
		c.newest, c.changed = append(c.newest, d.Clone()), true
		c.sort()
		return
	}
	was := &c.newest[i]
	switch {
	case d.Epoch.Version == was.Epoch.Version && !d.Span.Equal(was.Span):
		ck.Fail("%s shard %d: version %d has the span %v, and %v elsewhere", node, d.ID, d.Epoch.Version, d.Span, was.Span)
	case d.Epoch == was.Epoch && !bytes.Equal(shard.AppendReplicatedDescriptor(nil, d), shard.AppendReplicatedDescriptor(nil, was)):
		ck.Fail("%s shard %d: epoch %v has the descriptor %v, and %v elsewhere", node, d.ID, d.Epoch, *d, *was)
	case d.Epoch.Version > was.Epoch.Version:
		*was, c.changed = d.Clone(), true
		c.sort()
	case d.Epoch.Version == was.Epoch.Version && d.Epoch.ConfVersion > was.Epoch.ConfVersion:
		*was = d.Clone()
	}
}

// remove forgets an absorbed shard.
func (c *coverage) remove(id shard.ID) {
	if i := slices.IndexFunc(c.newest, func(d shard.Descriptor) bool { return d.ID == id }); i >= 0 {
		c.formerBorders = append(c.formerBorders, c.newest[i].Span.Start)
		c.newest, c.changed = slices.Delete(slices.Clone(c.newest), i, i+1), true // a caller may hold the old ones
	}
}

// smallestSpanAround returns the span between the nearest borders that there ever were around a key.
func (c *coverage) smallestSpanAround(key []byte) shard.Span {
	span := c.newest[slices.IndexFunc(c.newest, func(d shard.Descriptor) bool { return d.Span.Contains(key) })].Span
	for _, border := range c.formerBorders {
		if bytes.Compare(border, key) <= 0 {
			span.Start = shard.MaxKey(span.Start, border)
		} else {
			span.End = shard.MinKey(span.End, border)
		}
	}
	return span
}

func (c *coverage) sort() {
	slices.SortFunc(c.newest, func(a, b shard.Descriptor) int {
		return cmp.Or(bytes.Compare(a.Span.Start, b.Span.Start), cmp.Compare(a.ID, b.ID))
	})
}

// checkCoverage checks that every key has exactly one shard. It runs after every step: a step
// that changes spans applies all descriptors of the change.
func (ck *Checker) checkCoverage() {
	if !ck.coverage.changed {
		return
	}
	ck.coverage.changed = false
	if why := gapOrOverlap(ck.coverage.newest); why != "" {
		ck.Fail("%s", why)
	}
}

// gapOrOverlap describes a key without a shard or with two, or returns "". The shards are in
// order of span.
func gapOrOverlap(ds []shard.Descriptor) string {
	spans := []shard.Span{shard.SystemSpan(), shard.UserSpan()}
	covered := spans[0].Start
	for i := range ds {
		s := ds[i].Span
		if len(spans) > 0 && bytes.Equal(covered, spans[0].End) {
			spans = spans[1:]
			if len(spans) > 0 {
				covered = spans[0].Start
			}
		}
		if len(spans) == 0 || !bytes.Equal(s.Start, covered) {
			return fmt.Sprintf("shard %d starts at %x, but %x is the next key without a shard", ds[i].ID, s.Start, covered)
		}
		covered = s.End
	}
	if len(spans) != 1 || !bytes.Equal(covered, spans[0].End) {
		return fmt.Sprintf("no shard covers %x", covered)
	}
	return ""
}
