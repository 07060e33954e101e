package keycount

import "sync/atomic"

// Budget bounds the memory of indexes. It is safe for concurrent use.
//
// Lists of changes may take three quarters of it. The rest is left to segments, which exceed it if they must: without
// changes a segment still counts recent revisions, and without a segment every count walks.
//
// Samples of sizes may take as much again, so that they never make a count slower. Censuses may take another
// quarter.
type Budget struct {
	bytesMax int64
	bytes    atomic.Int64 // of changes

	segmentBytes, sampleBytes, censusBytes atomic.Int64
}

// NewBudget returns a budget of bytesMax.
func NewBudget(bytesMax int64) *Budget { return &Budget{bytesMax: bytesMax} }

// Bytes returns the memory that indexes hold, without their samples and censuses.
func (b *Budget) Bytes() int64 { return b.bytes.Load() + b.segmentBytes.Load() }

// Crowded reports whether indexes should drop changes that are still retained, to make room for new ones.
func (b *Budget) Crowded() bool { return b.bytes.Load() > b.bytesMax/2 }

func (b *Budget) takeForChanges(bytes int) bool {
	return take(&b.bytes, bytes, b.bytesMax-b.bytesMax/4)
}
func (b *Budget) takeForSamples(bytes int) bool  { return take(&b.sampleBytes, bytes, b.bytesMax) }
func (b *Budget) takeForCensuses(bytes int) bool { return take(&b.censusBytes, bytes, b.bytesMax/4) }

func (b *Budget) censusesCrowded() bool { return b.censusBytes.Load() > b.bytesMax/8 }

func (b *Budget) releaseCensus(t *Census) { b.censusBytes.Add(-int64(t.bytes)) }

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
