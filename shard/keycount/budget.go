package keycount

import "sync/atomic"

// Budget bounds the memory of indexes. It is safe for concurrent use.
//
// Lists of changes grow only while a quarter of the budget is free. That is left to segments: without changes a segment still
// counts recent revisions, and without a segment every count walks.
type Budget struct {
	bytesMax int64
	bytes    atomic.Int64
}

// NewBudget returns a budget of bytesMax.
func NewBudget(bytesMax int64) *Budget { return &Budget{bytesMax: bytesMax} }

// Bytes returns the memory that indexes hold.
func (b *Budget) Bytes() int64 { return b.bytes.Load() }

// Crowded reports whether indexes should drop changes that are still retained, to make room for new ones.
func (b *Budget) Crowded() bool { return b.Bytes() > b.bytesMax/2 }

func (b *Budget) takeForSegments(bytes int) bool { return b.take(bytes, b.bytesMax) }
func (b *Budget) takeForChanges(bytes int) bool  { return b.take(bytes, b.bytesMax-b.bytesMax/4) }

func (b *Budget) take(bytes int, limit int64) bool {
	for {
		held := b.bytes.Load()
		if bytes > 0 && held+int64(bytes) > limit {
			return false
		}
		if b.bytes.CompareAndSwap(held, held+int64(bytes)) {
			return true
		}
	}
}

func (b *Budget) release(bytes int) { b.bytes.Add(-int64(bytes)) }
