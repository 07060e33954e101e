package history

// A heat map needs rows that differ in load where the keys do, and that a person can name. Shards are too coarse for that, and may be
// too many. Rows of equal load would all have one colour. So rows follow the names of the sampled keys, and a key counts once however
// hot it is:
//
//  1. If the shards are few, each gets rows of its own.
//  2. Keys with different prefixes up to a separator get rows of their own, level by level, while the rows suffice.
//  3. What is left is cut into rows with equally many keys.
//
// In the first two steps a group gets rows by the square root of its keys, so that a prefix with ten keys shows beside one with thousands.

import (
	"bytes"
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	separators = "/:"
	// Shards are few if each can have rowsPerShardMin rows. Of more, bordersSampled lend their start keys, so that idle keys get rows, too.
	rowsPerShardMin = 3
	bordersSampled  = 512
	// Prefixes get rows of their own if each can have so many, or one for each of its keys. With fewer, prefixes of equal load would differ
	// in colour because one has a row more. That is the lesser evil on the first level.
	rowsPerPrefixMin      = 6
	rowsPerFirstPrefixMin = 2
)

// row is the full keys from start to the next row's.
type row struct{ start, prefix []byte }

// group is some neighbouring keys that are to become rows.
type group struct {
	start []byte
	keys  [][]byte // in order, distinct, and not below start
}

// chooseRows divides a span into at most count rows. keys and borders lie within it, and are distinct and in order. borders are the starts
// of shards, without that of the span.
func chooseRows(span shard.Span, keys, borders [][]byte, count int) []row {
	if (len(borders)+1)*rowsPerShardMin > count {
		keys = slices.Clone(keys)
		for i, n := 0, min(len(borders), bordersSampled); i < n; i++ {
			keys = append(keys, borders[i*len(borders)/n])
		}
		slices.SortFunc(keys, bytes.Compare)
		keys, borders = slices.CompactFunc(keys, bytes.Equal), nil
	}
	shards := []group{{span.Start, keys}}
	for _, border := range borders {
		last := &shards[len(shards)-1]
		i, _ := slices.BinarySearchFunc(last.keys, border, bytes.Compare)
		rest := last.keys[i:]
		last.keys = last.keys[:i]
		shards = append(shards, group{border, rest})
	}
	return appendGroups(nil, shards, count, rowsPerFirstPrefixMin)
}

// appendGroups shares count rows among groups, which are not more than that.
func appendGroups(rows []row, groups []group, count, rowsPerPrefix int) []row {
	for i, n := range apportion(groups, count) {
		rows = groups[i].appendRows(rows, n, rowsPerPrefix)
	}
	return rows
}

// apportion gives each group one row, and the others by Sainte-Laguë's method. No group gets more rows than it has keys, except that one.
func apportion(groups []group, count int) []int {
	shares := slices.Repeat([]int{1}, len(groups))
	for range count - len(groups) {
		best, bestClaim := -1, 0.0
		for i, g := range groups {
			if claim := math.Sqrt(float64(len(g.keys))) / (float64(shares[i]) + 0.5); shares[i] < len(g.keys) && claim > bestClaim {
				best, bestClaim = i, claim
			}
		}
		if best < 0 {
			break
		}
		shares[best]++
	}
	return shares
}

func (g group) appendRows(rows []row, count, rowsPerPrefix int) []row {
	if len(g.keys) == 0 {
		return append(rows, row{start: g.start})
	}
	first, last := g.keys[0], g.keys[len(g.keys)-1]
	prefix := first[:max(lastSeparator(first[:sharedLength(first, last)])+1, 1)] // the keyspace at least
	children, needed := g.children(len(prefix)), 0
	for _, child := range children {
		needed += min(len(child.keys), rowsPerPrefix)
	}
	if len(children) > 1 && needed <= count {
		return appendGroups(rows, children, count, rowsPerPrefixMin)
	}
	rows = append(rows, row{g.start, prefix})
	for i := 1; i < count; i++ {
		rows = append(rows, row{g.keys[i*len(g.keys)/count], prefix})
	}
	return rows
}

// children groups the keys by what follows their common prefix, up to the next separator. Neighbours without one form a group, too.
func (g group) children(prefixLength int) (children []group) {
	var current []byte // nil for keys without a separator
	first := 0
	for i, key := range g.keys {
		var prefix []byte
		if n := slices.IndexFunc(key[prefixLength:], isSeparator); n >= 0 {
			prefix = key[:prefixLength+n+1]
		}
		switch {
		case i == 0:
			children = append(children, group{start: g.start})
		case bytes.Equal(prefix, current):
		case prefix != nil:
			children, first = append(children, group{start: prefix}), i
		default:
			children, first = append(children, group{start: key}), i
		}
		children[len(children)-1].keys, current = g.keys[first:i+1], prefix
	}
	return children
}

func isSeparator(b byte) bool { return b == separators[0] || b == separators[1] }

func lastSeparator(key []byte) int {
	return max(bytes.LastIndexByte(key, separators[0]), bytes.LastIndexByte(key, separators[1]))
}

// indexOf returns the index of the last start that is not above key, or 0.
func indexOf(starts [][]byte, key []byte) int {
	i, found := slices.BinarySearchFunc(starts, key, bytes.Compare)
	if found {
		return i
	}
	return max(i-1, 0)
}

// indexBelow returns the index of the last start that is below end, or 0.
func indexBelow(starts [][]byte, end []byte) int {
	i, _ := slices.BinarySearchFunc(starts, end, bytes.Compare)
	return max(i-1, 0)
}
