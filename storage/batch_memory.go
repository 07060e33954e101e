package storage

// Pebble reuses the memory of a batch up to 1 MiB. A larger batch begins small and doubles, so it allocates up to four
// times its size and copies itself once. Under a restore or large values every batch is that large. Such a batch therefore
// moves into the buffer of an earlier one.
//
// Pebble's own limit is not raised instead: every small batch would come to hold a large buffer.

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// recordOverheadBytes bounds what a record takes in a batch besides its key and value.
const recordOverheadBytes = 1 + 2*5

// largeBuffers has *[]byte. Go's collector empties it when they are not used.
var largeBuffers sync.Pool

// reserve moves b into a recycled buffer, if there is one and a record would make b grow beyond what Pebble reuses.
func (b *Batch) reserve(recordBytes int) {
	needed := b.pebble.Len() + recordBytes + recordOverheadBytes
	if needed <= disk.RetainedBatchBytes || needed <= cap(b.pebble.Repr()) {
		return
	}
	if buffer, _ := largeBuffers.Get().(*[]byte); buffer != nil && cap(*buffer) >= needed {
		must(b.pebble.SetRepr(append((*buffer)[:0], b.pebble.Repr()...)))
	}
}

// closeCommitted closes a batch whose commit has ended, and recycles its buffer. A batch that was too large for a memtable
// has none: Pebble has taken it away, and still reads it.
func closeCommitted(p *pebble.Batch) {
	if p.Len() <= disk.RetainedBatchBytes {
		p.Close()
		return
	}
	buffer := p.Repr()
	p.Close()
	largeBuffers.Put(&buffer)
}
