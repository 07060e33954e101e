package splitkey

import (
	"bytes"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// Access is the keys that a request accessed: Start alone if End is empty, else all of
// [Start, End).
type Access struct{ Start, End []byte }

func (a *Access) singleKey() bool { return len(a.End) == 0 }

// Sampler samples the keys of SampleSize requests to one replica in each window. Each
// request is as likely to be sampled as any other, however many there are.
//
// It is a reservoir with Vitter's algorithm L, which computes in advance how many requests to
// skip. So a request that is not sampled costs one subtraction. The countdown is not exact while
// requests race each other: a few more are skipped then, regardless of their keys.
type Sampler struct {
	countdown atomic.Int64 // the request that finds 1 is sampled

	mu          sync.Mutex
	size        int // of a full sample
	randomState uint64
	w           float64  // of algorithm L: the largest of size random numbers; it only falls
	sample      []Access // of this window
}

const (
	SampleSize = 128
	// sampledKeyBytesMax is the number of bytes that are kept of a key. A truncated key divides
	// the load exactly, because the same keys are below it. Keys that differ only after that
	// count as one.
	sampledKeyBytesMax = 512
)

func NewSampler(seed uint64) *Sampler { return NewSamplerOf(SampleSize, seed) }

// NewSamplerOf returns a sampler that keeps another number of requests than SampleSize.
func NewSamplerOf(size int, seed uint64) *Sampler {
	s := &Sampler{size: size, randomState: seed, w: 1, sample: make([]Access, 0, size)}
	s.countdown.Store(1)
	return s
}

// ShouldSample reports whether the caller must add this request.
func (s *Sampler) ShouldSample() bool { return s.countdown.Add(-1) == 0 }

// Add adds the keys of a request to the sample, in the place of another one if it is full.
func (s *Sampler) Add(start, end []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addLocked(start, end)
}

// AddWeighted offers a request that counts as weight requests, so the sample may have it several times. A sampler is
// used either with this method or with ShouldSample and Add. keys is called only if the request is sampled.
func (s *Sampler) AddWeighted(weight int64, keys func() (start, end []byte)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if weight >= s.countdown.Load() {
		start, end := keys()
		for weight >= s.countdown.Load() {
			weight -= s.countdown.Load()
			s.addLocked(start, end)
		}
	}
	s.countdown.Add(-weight)
}

func (s *Sampler) addLocked(start, end []byte) {
	i := len(s.sample)
	if i < s.size {
		s.sample = s.sample[:i+1] // with the memory of an earlier window
	} else {
		i = int(s.randomFloat() * float64(s.size))
	}
	a := &s.sample[i]
	a.Start, a.End = append(a.Start[:0], truncateKey(start)...), a.End[:0]
	if end = truncateKey(end); bytes.Compare(a.Start, end) < 0 {
		a.End = append(a.End, end...)
	}
	s.countdown.Store(s.untilNext())
}

// untilNext returns the number of requests up to the next one to sample, which is included.
func (s *Sampler) untilNext() int64 {
	if len(s.sample) < s.size {
		return 1
	}
	s.w *= math.Exp(math.Log(s.randomFloat()) / float64(s.size))
	const skippedMax = 1 << 40 // more than a window has
	return 1 + int64(min(math.Log(s.randomFloat())/math.Log1p(-s.w), skippedMax))
}

// NextWindow begins a window and returns the sample of the last one. The next sample reuses the
// memory of spare, which must not be used any more.
func (s *Sampler) NextWindow(spare []Access) []Access {
	s.mu.Lock()
	defer s.mu.Unlock()
	sample := s.sample
	s.sample, s.w = slices.Grow(spare[:0], s.size), 1
	s.countdown.Store(1)
	return sample
}

// randomFloat returns a random number between 0 and 1, both excluded, by splitmix64.
func (s *Sampler) randomFloat() float64 {
	s.randomState += 0x9e3779b97f4a7c15
	z := s.randomState
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return (float64((z^z>>31)>>12) + 0.5) / (1 << 52)
}

func truncateKey(key []byte) []byte { return key[:min(len(key), sampledKeyBytesMax)] }

// AccessedKeys returns the keys that a command accessed: start alone if end is nil, else all of
// [start, end). For a scan these are the keys that this page has read, not the whole range of the
// scan.
func AccessedKeys(c *shard.Command, resume []byte) (start, end []byte) {
	switch c.Kind {
	case shard.KindScan:
		switch {
		case resume == nil:
		case c.Reverse:
			return resume, c.End
		default:
			return c.Start, resume
		}
		return c.Start, c.End
	case shard.KindDeleteRange:
		return c.Start, c.End
	case shard.KindBatch, shard.KindPrepare, shard.KindEvaluate:
		return batchKeys(c)
	case shard.KindRestore:
		return c.RoutingKey(), nil
	}
	return c.Key, nil
}

// batchKeys returns the range from the first to the last key of a batch. A split at a key within
// it would cut the batch in two.
func batchKeys(c *shard.Command) (start, end []byte) {
	keys := c.Keys()
	first, last := keys[0], keys[len(keys)-1]
	switch {
	case last.End != nil:
		return first.Start, last.End
	case len(keys) == 1:
		return first.Start, nil
	}
	return first.Start, append(bytes.Clone(last.Start), 0)
}
