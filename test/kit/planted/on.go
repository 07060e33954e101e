//go:build planted

package planted

import (
	"slices"
	"sync"
	"sync/atomic"
)

var (
	chosen     atomic.Value // Bug
	firstLists sync.Map     // by owner
)

// Choose switches one bug on and all others off; "" switches all off.
func Choose(b Bug) {
	if b != "" && !slices.Contains(Bugs(), b) {
		panic("no planted bug is called \"" + string(b) + "\"")
	}
	chosen.Store(b)
	firstLists.Clear()
}

// On tells whether a bug is switched on.
func On(b Bug) bool { return chosen.Load() == b }

// FirstList returns list. If b is switched on, it returns a copy of the first list that it was given for owner.
func FirstList[T any](b Bug, owner any, list []T) []T {
	if !On(b) {
		return list
	}
	first, _ := firstLists.LoadOrStore(owner, list)
	return slices.Clone(first.([]T))
}
