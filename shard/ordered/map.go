package ordered

import (
	"bytes"
	"iter"
	"slices"
	"sort"
)

// chunkEntriesMax bounds the entries that an insertion moves.
const chunkEntriesMax = 128

// Map is a B-tree of two levels, which is enough for some 100,000 keys.
type Map[V any] struct {
	chunks [][]entry[V] // in order; none is empty
	count  int
}

type entry[V any] struct {
	key   []byte
	value V
}

// Len returns the number of keys.
func (m *Map[V]) Len() int { return m.count }

// find returns the position that a key has, or would get.
func (m *Map[V]) find(key []byte) (chunk, index int, found bool) {
	if len(m.chunks) == 0 {
		return 0, 0, false
	}
	chunk = sort.Search(len(m.chunks)-1, func(i int) bool { return bytes.Compare(key, m.chunks[i+1][0].key) < 0 })
	entries := m.chunks[chunk]
	index, found = sort.Find(len(entries), func(i int) int { return bytes.Compare(key, entries[i].key) })
	return chunk, index, found
}

// Get returns the value of a key.
func (m *Map[V]) Get(key []byte) (value V, found bool) {
	chunk, index, found := m.find(key)
	if found {
		value = m.chunks[chunk][index].value
	}
	return value, found
}

// Set adds a key, or replaces its value.
func (m *Map[V]) Set(key []byte, value V) {
	chunk, index, found := m.find(key)
	if found {
		m.chunks[chunk][index].value = value
		return
	}
	if len(m.chunks) == 0 {
		m.chunks = append(m.chunks, nil)
	}
	entries := slices.Insert(m.chunks[chunk], index, entry[V]{key, value})
	if len(entries) > chunkEntriesMax {
		m.chunks = slices.Insert(m.chunks, chunk+1, slices.Clone(entries[chunkEntriesMax/2:]))
		entries = slices.Delete(entries, chunkEntriesMax/2, len(entries))
	}
	m.chunks[chunk] = entries
	m.count++
}

// Delete removes a key, if the map has it.
func (m *Map[V]) Delete(key []byte) {
	chunk, index, found := m.find(key)
	if !found {
		return
	}
	m.chunks[chunk] = slices.Delete(m.chunks[chunk], index, index+1)
	if len(m.chunks[chunk]) == 0 {
		m.chunks = slices.Delete(m.chunks, chunk, chunk+1)
	}
	m.count--
}

// Range returns the values of [start, end), in order of key. An empty end is unbounded. The map must not change
// during the loop.
func (m *Map[V]) Range(start, end []byte) iter.Seq[V] {
	return func(yield func(V) bool) {
		for chunk, index, _ := m.find(start); chunk < len(m.chunks); chunk, index = chunk+1, 0 {
			for _, e := range m.chunks[chunk][index:] {
				if (len(end) > 0 && bytes.Compare(e.key, end) >= 0) || !yield(e.value) {
					return
				}
			}
		}
	}
}
