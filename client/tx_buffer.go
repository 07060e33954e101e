package client

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// writeBuffer has a transaction's last write of each key. The deletes are kept apart, so that a scan finds the next own
// row without passing them.
type writeBuffer struct {
	values  ordered.Map[BatchOp] // puts and adds
	deletes ordered.Map[BatchOp]
}

func (b *writeBuffer) len() int { return b.values.Len() + b.deletes.Len() }

// clone returns a copy in constant time.
func (b *writeBuffer) clone() writeBuffer { return writeBuffer{b.values.Clone(), b.deletes.Clone()} }

func (b *writeBuffer) get(key []byte) (w BatchOp, found bool) {
	if w, found = b.values.Get(key); found {
		return w, true
	}
	return b.deletes.Get(key)
}

// set replaces the write of a key. It keeps the slices of w.
func (b *writeBuffer) set(w BatchOp) {
	target, other := &b.values, &b.deletes
	if w.Kind == shard.KindDelete {
		target, other = other, target
	}
	other.Delete(w.Key)
	target.Set(w.Key, w)
}

func (b *writeBuffer) remove(key []byte) {
	b.values.Delete(key)
	b.deletes.Delete(key)
}

// within returns the writes to [start, end), in order; empty bounds: unbounded.
func (b *writeBuffer) within(start, end []byte) (writes []BatchOp) {
	deletes := slices.Collect(b.deletes.Range(start, end))
	for w := range b.values.Range(start, end) {
		for len(deletes) > 0 && bytes.Compare(deletes[0].Key, w.Key) < 0 {
			writes, deletes = append(writes, deletes[0]), deletes[1:]
		}
		writes = append(writes, w)
	}
	return append(writes, deletes...)
}
