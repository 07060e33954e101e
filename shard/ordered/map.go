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
	chunks []chunk[V] // in order; none is empty
	count  int
	shared bool // a clone may have the same slice of chunks
}

type chunk[V any] struct {
	entries []entry[V]
	shared  bool // a clone may have the same entries
}

type entry[V any] struct {
	key   []byte
	value V
}

// Len returns the number of keys.
func (m *Map[V]) Len() int { return m.count }

// Clone returns a copy in constant time. After it, a change of either map first copies the list of chunks and the chunk
// that it changes, unless an earlier change has done so.
func (m *Map[V]) Clone() Map[V] {
	m.shared = true
	return *m
}

// own returns a chunk that no clone has.
func (m *Map[V]) own(place int) *chunk[V] {
	if m.shared {
		m.chunks, m.shared = slices.Clone(m.chunks), false
		for i := range m.chunks {
			m.chunks[i].shared = true
		}
	}
	c := &m.chunks[place]
	if c.shared {
		c.entries, c.shared = append(make([]entry[V], 0, len(c.entries)+1), c.entries...), false
	}
	return c
}

// find returns the position that a key has, or would get.
func (m *Map[V]) find(key []byte) (place, index int, found bool) {
	if len(m.chunks) == 0 {
		return 0, 0, false
	}
	place = sort.Search(len(m.chunks)-1, func(i int) bool {
		return bytes.Compare(key, m.chunks[i+1].entries[0].key) < 0
	})
	entries := m.chunks[place].entries
	index, found = sort.Find(len(entries), func(i int) int { return bytes.Compare(key, entries[i].key) })
	return place, index, found
}

// Get returns the value of a key.
func (m *Map[V]) Get(key []byte) (value V, found bool) {
	place, index, found := m.find(key)
	if found {
		value = m.chunks[place].entries[index].value
	}
	return value, found
}

// Set adds a key, or replaces its value.
func (m *Map[V]) Set(key []byte, value V) {
	place, index, found := m.find(key)
	if len(m.chunks) == 0 {
		m.chunks = make([]chunk[V], 1)
	}
	c := m.own(place)
	if found {
		c.entries[index].value = value
		return
	}
	c.entries = slices.Insert(c.entries, index, entry[V]{key, value})
	m.count++
	if len(c.entries) > chunkEntriesMax {
		upper := chunk[V]{entries: slices.Clone(c.entries[chunkEntriesMax/2:])}
		c.entries = slices.Delete(c.entries, chunkEntriesMax/2, len(c.entries))
		m.chunks = slices.Insert(m.chunks, place+1, upper)
	}
}

// Delete removes a key, if the map has it.
func (m *Map[V]) Delete(key []byte) {
	place, index, found := m.find(key)
	if !found {
		return
	}
	c := m.own(place)
	c.entries = slices.Delete(c.entries, index, index+1)
	if len(c.entries) == 0 {
		m.chunks = slices.Delete(m.chunks, place, place+1)
	}
	m.count--
}

// Range returns the values of [start, end), in order of key. An empty end is unbounded. The map must not change
// during the loop.
func (m *Map[V]) Range(start, end []byte) iter.Seq[V] {
	return func(yield func(V) bool) {
		for place, index, _ := m.find(start); place < len(m.chunks); place, index = place+1, 0 {
			for _, e := range m.chunks[place].entries[index:] {
				if (len(end) > 0 && bytes.Compare(e.key, end) >= 0) || !yield(e.value) {
					return
				}
			}
		}
	}
}

// First returns the value of the lowest key of [start, end). An empty end is unbounded.
func (m *Map[V]) First(start, end []byte) (value V, found bool) {
	for value = range m.Range(start, end) {
		return value, true
	}
	return value, false
}

// Last returns the value of the highest key of [start, end). An empty end is unbounded.
func (m *Map[V]) Last(start, end []byte) (value V, found bool) {
	place, index := len(m.chunks), 0
	if len(end) > 0 {
		place, index, _ = m.find(end)
	}
	if index == 0 {
		if place == 0 {
			return value, false
		}
		place--
		index = len(m.chunks[place].entries)
	}
	if e := &m.chunks[place].entries[index-1]; bytes.Compare(e.key, start) >= 0 {
		return e.value, true
	}
	return value, false
}
