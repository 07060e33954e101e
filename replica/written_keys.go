package replica

import (
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// writtenKeys has the keys that a batch may write, from its request for revisions until all its writes have an outcome.
// They let a read pass the writes of other keys. They are copies, because the memory of a write is reused after its
// reply. The allocator's lock guards them.
type writtenKeys struct {
	all    bool // they are too many, or not known
	ranges []shard.KeyRange
	memory []byte
}

var writtenKeysPool = sync.Pool{New: func() any { return new(writtenKeys) }}

// keysOfBatch returns the keys of some writes. The caller releases them.
func keysOfBatch(writes []*write) *writtenKeys {
	k := writtenKeysPool.Get().(*writtenKeys)
	for _, w := range writes {
		k.add(w)
	}
	return k
}

// writtenKeysMax bounds the time for which a read holds the allocator's lock.
const writtenKeysMax = 1024

func (k *writtenKeys) add(w *write) {
	if k.all = k.all || w.long || len(k.ranges) >= writtenKeysMax; k.all {
		return
	}
	if w.key != nil {
		k.ranges = append(k.ranges, shard.KeyRange{Start: k.copy(w.key)})
		return
	}
	var c shard.Command
	mustDecode(w.command, &c)
	written := c.WrittenKeys()
	k.all = len(written) == 0
	for _, r := range written {
		k.ranges = append(k.ranges, shard.KeyRange{Start: k.copy(r.Start), End: k.copy(r.End)})
	}
}

func (k *writtenKeys) copy(key []byte) []byte {
	if key == nil {
		return nil
	}
	k.memory = append(k.memory, key...)
	return k.memory[len(k.memory)-len(key):]
}

func (k *writtenKeys) release() {
	clear(k.ranges)
	*k = writtenKeys{ranges: k.ranges[:0], memory: k.memory[:0]}
	writtenKeysPool.Put(k)
}

// meet returns false only if a get, a scan or a batch that writes nothing names none of the keys.
func (k *writtenKeys) meet(read *shard.Command) bool {
	switch {
	case k.all || len(k.ranges) == 0:
		return k.all
	case read.Kind == shard.KindGet:
		return slices.ContainsFunc(k.ranges, shard.KeyRange{Start: read.Key}.Overlaps)
	case machine.IsLong(read):
		return true
	}
	named := read.Footprint()
	return slices.ContainsFunc(k.ranges, named.Names)
}

// mayWriteLocked reports whether a write on its way may change what a read returns at its revision.
func (a *revisionAllocator) mayWriteLocked(read *shard.Command) bool {
	for i := range a.flights {
		if f := &a.flights[i]; f.first <= read.Revision && f.written.meet(read) {
			return true
		}
	}
	return a.asking <= read.Revision && a.watchdog.written.meet(read)
}
