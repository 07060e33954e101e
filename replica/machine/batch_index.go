package machine

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// batchIndex makes the versions of a turn's batch readable, like an indexed batch of
// Pebble. It reads the batch only when a command looks something up. Most turns only write,
// and pay nothing for it.
type batchIndex struct {
	batch *storage.Batch    // of this turn; nil before its first operation
	start storage.Savepoint // writes before it belong to other replicas
	read  storage.Savepoint // versions contains all writes before it

	versions []version // in the order of the log, and so of revisions
	// sorted contains the indexes of the first len(sorted) versions: in order of key, and for
	// each key the newest version first.
	sorted []int32
}

// begin is called before the first write of a turn, and changes nothing after it.
func (x *batchIndex) begin(b *storage.Batch) {
	if x.batch == nil {
		x.batch, x.start = b, b.Savepoint()
		x.read = x.start
	}
}

// reread makes the next look-up read the batch from its start, since it was rolled back.
func (x *batchIndex) reread() {
	x.read, x.versions, x.sorted = x.start, nil, nil
}

// update reads what was written since the last look-up.
func (x *batchIndex) update() {
	if x.batch == nil {
		return
	}
	x.batch.VersionsSince(x.read, func(key []byte, rev shard.Revision, h storage.VersionHeader, value []byte) {
		x.versions = append(x.versions, version{key: key, value: value, rev: rev, header: h})
	})
	x.read = x.batch.Savepoint()
}

// compare orders versions as sorted does.
func (x *batchIndex) compare(i, j int32) int {
	if c := bytes.Compare(x.versions[i].key, x.versions[j].key); c != 0 {
		return c
	}
	return cmp.Compare(j, i)
}

// sort completes sorted. A few new versions are inserted, as when every other command of a
// turn looks something up. If there are many, all are sorted.
func (x *batchIndex) sort() {
	first, n := len(x.sorted), len(x.versions)
	if n-first > first/8+8 {
		for i := first; i < n; i++ {
			x.sorted = append(x.sorted, int32(i))
		}
		slices.SortFunc(x.sorted, x.compare)
		return
	}
	for i := first; i < n; i++ {
		place, _ := slices.BinarySearchFunc(x.sorted, int32(i), x.compare)
		x.sorted = slices.Insert(x.sorted, place, int32(i))
	}
}

// seek returns the place in sorted of the first version whose key is not below key.
func (x *batchIndex) seek(key []byte) int {
	x.update()
	x.sort()
	place, _ := slices.BinarySearchFunc(x.sorted, key, func(i int32, key []byte) int {
		// Never 0, so the search ends at the first version of the key.
		if bytes.Compare(x.versions[i].key, key) < 0 {
			return -1
		}
		return 1
	})
	return place
}

// within returns the elements of sorted whose keys lie in a span.
func (x *batchIndex) within(span shard.Span) []int32 {
	first, end := x.seek(span.Start), x.seek(span.End)
	return x.sorted[first:max(first, end)]
}

// versionOf returns the version at a place in sorted, or nil if it is not one of key.
func (x *batchIndex) versionOf(key []byte, place int) *version {
	if place >= len(x.sorted) {
		return nil
	}
	v := &x.versions[x.sorted[place]]
	if !bytes.Equal(v.key, key) {
		return nil
	}
	return v
}

// versionAt returns the newest version of key at or below a revision, or nil.
func (x *batchIndex) versionAt(key []byte, at shard.Revision) *version {
	for i := x.seek(key); ; i++ {
		if v := x.versionOf(key, i); v == nil || v.rev <= at {
			return v
		}
	}
}

// findOp returns the newest revision above another at which op wrote key, or 0.
func (x *batchIndex) findOp(key []byte, op shard.OpID, above shard.Revision) shard.Revision {
	for i := x.seek(key); ; i++ {
		switch v := x.versionOf(key, i); {
		case v == nil || v.rev <= above:
			return 0
		case v.header.Op == op:
			return v.rev
		}
	}
}

// findOpInSpan returns the newest revision above another at which op wrote keys of span,
// and the number of those keys.
func (x *batchIndex) findOpInSpan(span shard.Span, op shard.OpID, above shard.Revision) (rev shard.Revision, keys int) {
	for _, i := range x.within(span) {
		v := &x.versions[i]
		if v.header.Op != op || v.rev <= above || v.rev < rev {
			continue
		}
		if v.rev > rev {
			rev, keys = v.rev, 0
		}
		keys++
	}
	return rev, keys
}

// batchIterator returns the keys of a span in order, each with its newest version at or
// below a revision.
type batchIterator struct {
	index   *batchIndex
	span    shard.Span
	at      shard.Revision
	reverse bool
	place   int // in sorted: of the next version, or in reverse right after it
}

func (x *batchIndex) iterator(span shard.Span, at shard.Revision, reverse bool) batchIterator {
	bound := span.Start
	if reverse {
		bound = span.End
	}
	return batchIterator{index: x, span: span, at: at, reverse: reverse, place: x.seek(bound)}
}

// next returns the version of the next key, or nil at the end.
func (it *batchIterator) next() *version {
	if it.reverse {
		return it.previous()
	}
	x := it.index
	for it.place < len(x.sorted) {
		v := &x.versions[x.sorted[it.place]]
		if bytes.Compare(v.key, it.span.End) >= 0 {
			return nil
		}
		it.place++
		if v.rev > it.at {
			continue
		}
		for x.versionOf(v.key, it.place) != nil {
			it.place++
		}
		return v
	}
	return nil
}

// previous is next in reverse. It comes to the oldest version of a key first.
func (it *batchIterator) previous() *version {
	x := it.index
	for it.place > 0 {
		key := x.versions[x.sorted[it.place-1]].key
		if bytes.Compare(key, it.span.Start) < 0 {
			return nil
		}
		var newest *version
		for it.place > 0 {
			v := x.versionOf(key, it.place-1)
			if v == nil {
				break
			}
			it.place--
			if v.rev <= it.at {
				newest = v
			}
		}
		if newest != nil {
			return newest
		}
	}
	return nil
}

// writtenBetween returns nil, or a key of span that the turn has written above one revision and not above another.
func (x *batchIndex) writtenBetween(span shard.Span, above, upTo shard.Revision) (key []byte) {
	for _, i := range x.within(span) {
		if v := &x.versions[i]; above < v.rev && v.rev <= upTo && !v.header.Marker {
			return v.key
		}
	}
	return nil
}
