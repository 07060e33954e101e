package limits

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/words"
)

// CountMax bounds the limits of a cluster.
const CountMax = 1000

// Set is the limits of a cluster. It is immutable, and so are the slices that it returns. A nil *Set is the empty one, and the
// functions of this package return no other empty one.
type Set struct {
	all      []Limit // in the order of Target.compare
	prefixes int     // the first so many are of prefixes
}

// NewSet is With on the empty set.
func NewSet(limits ...Limit) (*Set, error) { return (*Set)(nil).With(limits...) }

// ordered returns the set of limits that are checked and in order.
func ordered(all []Limit) *Set {
	if len(all) == 0 {
		return nil
	}
	s := &Set{all: slices.Clip(all)}
	for s.prefixes < len(all) && all[s.prefixes].User == "" {
		s.prefixes++
	}
	return s
}

// All returns Prefixes and then Users.
func (s *Set) All() []Limit {
	if s == nil {
		return nil
	}
	return s.all
}

// Len returns the number of limits.
func (s *Set) Len() int { return len(s.All()) }

// Prefixes returns the limits of prefixes in order of key. So a prefix comes before those that it contains.
func (s *Set) Prefixes() []Limit {
	if s == nil {
		return nil
	}
	return s.all[:s.prefixes:s.prefixes]
}

// Users returns the limits of users in order of name.
func (s *Set) Users() []Limit { return s.All()[len(s.Prefixes()):] }

// Find returns the limit of exactly this target.
func (s *Set) Find(t Target) (Limit, bool) {
	if i, found := search(s.All(), t); found {
		return s.all[i], true
	}
	return Limit{}, false
}

func search(all []Limit, t Target) (int, bool) {
	return slices.BinarySearchFunc(all, t, func(l Limit, t Target) int { return l.compare(t) })
}

// Equal reports whether two sets have the same limits.
func (s *Set) Equal(other *Set) bool { return slices.Equal(s.All(), other.All()) }

// With returns a set that also has the given limits, each in place of an earlier one with its target. It returns an InvalidError if
// one fails Limit.Check, or if the set would be too large.
func (s *Set) With(limits ...Limit) (*Set, error) {
	all := slices.Clone(s.All())
	for _, l := range limits {
		if err := l.Check(); err != nil {
			return nil, err
		}
		switch i, found := search(all, l.Target); {
		case found:
			all[i] = l
		case len(all) == CountMax:
			return nil, invalidf("cluster", "can have at most %s limits; `kiloraft limit remove` makes room for another", words.Count(CountMax))
		default:
			all = slices.Insert(all, i, l)
		}
	}
	return ordered(all), nil
}

// Without returns a set that lacks the limit of a target.
func (s *Set) Without(t Target) *Set {
	i, found := search(s.All(), t)
	if !found {
		return s
	}
	return ordered(slices.Delete(slices.Clone(s.all), i, i+1))
}

// Borders maps each of the prefixes' Target.Borders to the first prefix that needs it.
func (s *Set) Borders() map[string]Target {
	borders := make(map[string]Target)
	for _, l := range slices.Backward(s.Prefixes()) {
		for _, key := range l.Borders() {
			borders[string(key)] = l.Target
		}
	}
	return borders
}
