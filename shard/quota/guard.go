package quota

import (
	"bytes"
	"slices"
	"sort"
	"strings"

	"github.com/kiloraft/kiloraft/internal/limits"
	"github.com/kiloraft/kiloraft/shard"
)

// Full is a prefix that was found full, with the counts by which it was.
type Full struct {
	Prefix string
	Use    Use
}

// FindFull returns the entry of a limit's prefix, and whether the prefix is full under that limit. sorted is in order of prefix.
func FindFull(sorted []Full, l limits.Limit) (Full, bool) {
	i, found := slices.BinarySearchFunc(sorted, l.Prefix, func(f Full, prefix string) int { return strings.Compare(f.Prefix, prefix) })
	if !found {
		return Full{}, false
	}
	return sorted[i], sorted[i].Use.Reaches(l)
}

// Guard refuses puts to some prefixes. It is immutable. A nil guard refuses nothing.
type Guard struct {
	refusals []refusal // disjoint, in order
}

type refusal struct {
	span shard.Span
	err  error
}

// NewGuard returns the guard of the recorded prefixes that are full under their present limits, or nil if there is none.
func NewGuard(set *limits.Set, recorded []Full) *Guard {
	return newGuard(set, func(l limits.Limit) error {
		switch f, isFull := FindFull(recorded, l); {
		case !isFull:
			return nil
		case l.Keys > 0 && f.Use.Keys >= l.Keys:
			return &shard.QuotaError{Prefix: l.Prefix, Keys: l.Keys}
		}
		return &shard.QuotaError{Prefix: l.Prefix, Bytes: l.Bytes}
	})
}

// NewWaitingGuard returns the guard of a node that does not know yet which prefixes are full. It answers shard.ErrBusy for all that have
// a quota, so their clients try again.
func NewWaitingGuard(set *limits.Set) *Guard {
	return newGuard(set, func(limits.Limit) error { return shard.ErrBusy })
}

// newGuard keeps only the outermost of nested prefixes that are refused.
func newGuard(set *limits.Set, refuse func(limits.Limit) error) *Guard {
	var refusals []refusal
	for _, l := range set.Prefixes() {
		if !l.HasQuota() {
			continue
		}
		err := refuse(l)
		if err == nil {
			continue
		}
		if span := l.Span(); len(refusals) == 0 || !refusals[len(refusals)-1].span.Covers(span) {
			refusals = append(refusals, refusal{span, err})
		}
	}
	if len(refusals) == 0 {
		return nil
	}
	return &Guard{refusals}
}

// Check returns an error if a command has a put to a refused prefix. Both lists of a batch count, as in etcd: which one is
// executed is not known before the batch is applied. The rows of a restore pass, because a restore is whole or useless. Check does
// not allocate.
func (g *Guard) Check(c *shard.Command) error {
	if g == nil {
		return nil
	}
	switch c.Kind {
	case shard.KindPut:
		return g.checkKey(c.Key)
	case shard.KindBatch, shard.KindPrepare:
		for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
			for i := range ops {
				if ops[i].Kind != shard.KindPut {
					continue
				}
				if err := g.checkKey(ops[i].Key); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (g *Guard) checkKey(key []byte) error {
	i := sort.Search(len(g.refusals), func(i int) bool { return bytes.Compare(g.refusals[i].span.End, key) > 0 })
	if i < len(g.refusals) && g.refusals[i].span.Contains(key) {
		return g.refusals[i].err
	}
	return nil
}
