package quota

import (
	"bytes"
	"slices"
	"sort"
	"strings"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/shard"
)

// Full is a prefix that was found full, with the counts by which it was.
type Full struct {
	Prefix string
	Use    Use
	// Ceiling ends the reserve of a prefix that has reached its quota of bytes. Updates may grow values while Use.Bytes is
	// below it. 0: there is no reserve.
	Ceiling uint64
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
	span      shard.Span
	err       error
	growthMax int       // of an update
	nested    []refusal // of all prefixes within this one
}

// NewGuard returns the guard of the recorded prefixes that are full under their present limits, or nil if there is none.
func NewGuard(set *limits.Set, recorded []Full) *Guard {
	return newGuard(set, func(l limits.Limit) refusal {
		f, isFull := FindFull(recorded, l)
		if !isFull {
			return refusal{}
		}
		err := &shard.QuotaError{Prefix: l.Prefix, Keys: l.Keys}
		if f.Use.reachesBytes(l) {
			err = &shard.QuotaError{Prefix: l.Prefix, Bytes: l.Bytes}
		}
		return refusal{err: err, growthMax: f.growthMax(l)}
	})
}

// NewWaitingGuard returns the guard of a node that does not know yet which prefixes are full. It answers shard.ErrBusy for all that have
// a quota, so their clients try again.
func NewWaitingGuard(set *limits.Set) *Guard {
	return newGuard(set, func(limits.Limit) refusal { return refusal{err: shard.ErrBusy} })
}

// newGuard takes the refusals that have an error.
func newGuard(set *limits.Set, refuse func(limits.Limit) refusal) *Guard {
	var refusals []refusal
	for _, l := range set.Prefixes() {
		if !l.HasQuota() {
			continue
		}
		r, last := refuse(l), len(refusals)-1
		r.span = l.Span()
		switch {
		case r.err == nil:
		case last >= 0 && refusals[last].span.Covers(r.span):
			refusals[last].nested = append(refusals[last].nested, r)
		default:
			refusals = append(refusals, r)
		}
	}
	if len(refusals) == 0 {
		return nil
	}
	return &Guard{refusals}
}

// Check returns the error that a command gets if all its puts and adds create keys. If it is nil, no put needs CheckPut. Both lists of a
// batch count. The rows of a restore pass, because a restore is whole or useless. Check does not allocate.
func (g *Guard) Check(c *shard.Command) error {
	if g == nil {
		return nil
	}
	switch c.Kind {
	case shard.KindPut:
		return g.CheckPut(c.Key, false, 0, 0)
	case shard.KindBatch, shard.KindPrepare:
		for _, ops := range [...][]shard.BatchOp{c.Then, c.Else} {
			for i := range ops {
				if !ops[i].StoresValue() {
					continue
				}
				if err := g.CheckPut(ops[i].Key, false, 0, 0); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// CheckPut returns an error if a prefix refuses a put. An update is a put to a key that has a value. The
// sizes are those of its old and its new value.
func (g *Guard) CheckPut(key []byte, update bool, oldBytes, newBytes int) error {
	if g == nil {
		return nil
	}
	i := sort.Search(len(g.refusals), func(i int) bool { return bytes.Compare(g.refusals[i].span.End, key) > 0 })
	if i == len(g.refusals) || !g.refusals[i].span.Contains(key) {
		return nil
	}
	outer, growth := &g.refusals[i], growthOf(oldBytes, newBytes)
	if !update || growth > outer.growthMax {
		return outer.err
	}
	for _, r := range outer.nested {
		if growth > r.growthMax && r.span.Contains(key) {
			return r.err
		}
	}
	return nil
}
