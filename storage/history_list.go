package storage

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// History lists the positions of all versions of a span, from some position up to End. It is immutable, so copies share its
// memory and are safe for concurrent use. The zero value is empty.
//
// The more positions fit into a list, the fewer passes a long history needs. So keys are prefix-compressed, as in a table's
// block, and a position takes 20 to 30 bytes.
type History struct {
	End shard.EventPosition // exclusive
	// Reach is the revision up to which the next list will fit, if its versions are as dense. A pass that goes no further
	// skips the newer tables.
	Reach shard.Revision
	Bytes int // of memory

	entries []historyEntry // in order of position
	// keys has a record for each key, in order of key: how many bytes it shares with its base, and the rest. A base is an
	// earlier record that shares nothing.
	keys []byte
}

type historyEntry struct {
	revision  shard.Revision
	key, base uint32 // offsets in History.keys
}

const (
	historyEntryBytes = 16
	keysPerBase       = 16
	historyBytesMax   = 1 << 30 // keeps the offsets small
)

// Len returns the number of positions.
func (h History) Len() int { return len(h.entries) }

// First returns the first position, or End if there is none. The caller must not change its key.
func (h History) First() shard.EventPosition {
	if len(h.entries) == 0 {
		return h.End
	}
	return h.position(h.entries[0], nil)
}

// From returns the list without its first n positions; n is at most Len.
func (h History) From(n int) History {
	h.entries = h.entries[n:]
	return h
}

// position decodes an entry. The key overwrites buffer if it fits.
func (h *History) position(e historyEntry, buffer []byte) shard.EventPosition {
	_, base := h.record(e.base)
	shared, rest := h.record(e.key)
	return shard.EventPosition{Revision: e.revision, Key: append(append(buffer[:0], base[:shared]...), rest...)}
}

func (h *History) record(offset uint32) (shared uint64, rest []byte) {
	r := codec.NewReader(h.keys[offset:])
	return r.Uvarint(), r.Bytes()
}

// compareEntries orders entries like their positions.
func compareEntries(a, b historyEntry) int {
	if a.revision != b.revision {
		return cmp.Compare(a.revision, b.revision)
	}
	return cmp.Compare(a.key, b.key)
}

// inKeyOrder returns the indexes of entries in the order in which their versions are stored: by key, and the newest first.
func inKeyOrder(entries []historyEntry) []uint64 {
	order := make([]uint64, len(entries))
	for i, e := range entries {
		order[i] = uint64(e.key)<<32 | uint64(^uint32(i))
	}
	slices.Sort(order)
	for i := range order {
		order[i] = uint64(^uint32(order[i]))
	}
	return order
}

// historyBuilder collects positions in order of key.
type historyBuilder struct {
	History
	last     historyEntry
	lastKey  []byte
	keyCount int
}

func (b *historyBuilder) add(p shard.EventPosition) {
	if b.keyCount == 0 || !bytes.Equal(p.Key, b.lastKey) {
		b.addKey(p.Key)
	}
	b.last.revision = p.Revision
	b.entries = append(b.entries, b.last)
	b.Bytes = len(b.entries)*historyEntryBytes + len(b.keys)
}

// addWithin adds a position before End, and then shortens the list to bytesMax or to one position.
func (b *historyBuilder) addWithin(p shard.EventPosition, bytesMax int) {
	for b.add(p); b.Bytes > bytesMax && b.Len() > 1; {
		b.shorten()
	}
}

func (b *historyBuilder) addKey(key []byte) {
	shared := 0
	if b.last.key = uint32(len(b.keys)); b.keyCount%keysPerBase == 0 {
		b.last.base = b.last.key
	} else {
		_, base := b.record(b.last.base)
		for shared < min(len(key), len(base)) && key[shared] == base[shared] {
			shared++
		}
	}
	b.keys = codec.AppendBytes(codec.AppendUvarints(b.keys, uint64(shared)), key[shared:])
	b.lastKey = append(b.lastKey[:0], key...)
	b.keyCount++
}

// shorten drops about the last quarter of at least two positions. A sample says where that begins.
func (b *historyBuilder) shorten() {
	all := b.History
	sample := make([]historyEntry, min(all.Len(), 127))
	for i := range sample {
		sample[i] = all.entries[i*all.Len()/len(sample)]
	}
	slices.SortFunc(sample, compareEntries)
	end := sample[len(sample)*3/4]
	*b = historyBuilder{History: History{End: all.position(end, nil), entries: all.entries[:0], keys: make([]byte, 0, len(all.keys))}}
	var p shard.EventPosition
	for _, e := range all.entries {
		if compareEntries(e, end) < 0 {
			p = all.position(e, p.Key)
			b.add(p)
		}
	}
}

func (b *historyBuilder) finish() History {
	slices.SortFunc(b.entries, compareEntries)
	b.entries, b.keys = slices.Clone(b.entries), slices.Clone(b.keys) // without the spare room, which Bytes does not count
	return b.History
}
