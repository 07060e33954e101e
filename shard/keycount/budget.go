package keycount

import "sync/atomic"

// Budget bounds the memory of indexes. It is safe for concurrent use.
//
// Lists of changes grow only while a quarter of the budget is free. That is left to segments: without changes a segment still
// counts recent revisions, and without a segment every count walks.
//
// Samples of sizes may take as much again, so that they never make a count slower.
type Budget struct {
	bytesMax int64
	bytes    atomic.Int64

	sampleBytes atomic.Int64
}

// NewBudget returns a budget of bytesMax.
func NewBudget(bytesMax int64) *Budget { return &Budget{bytesMax: bytesMax} }

// Bytes returns the memory that indexes hold, without their samples.
func (b *Budget) Bytes() int64 { return b.bytes.Load() }

// Crowded reports whether indexes should drop changes that are still retained, to make room for new ones.
func (b *Budget) Crowded() bool { return b.Bytes() > b.bytesMax/2 }

func (b *Budget) takeForSegments(bytes int) bool { return take(&b.bytes, bytes, b.bytesMax) }
func (b *Budget) takeForChanges(bytes int) bool {
	return take(&b.bytes, bytes, b.bytesMax-b.bytesMax/4)
}
func (b *Budget) takeForSamples(bytes int) bool { return take(&b.sampleBytes, bytes, b.bytesMax) }

func take(account *atomic.Int64, bytes int, limit int64) bool {
	for {
		held := account.Load()
		if bytes > 0 && held+int64(bytes) > limit {
			return false
		}
		if account.CompareAndSwap(held, held+int64(bytes)) {
			return true
		}
	}
}

func (b *Budget) release(bytes int) { b.bytes.Add(-int64(bytes)) }

// releaseSample releases the memory of s, which may be nil.
func (b *Budget) releaseSample(s *sample) { b.sampleBytes.Add(-int64(s.bytes())) }
