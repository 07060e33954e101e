package keycount

import (
	"cmp"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// The bytes of a segment cannot be kept like its number of keys: a write does not know the size of the value that it replaces. A
// random sample that is read on demand would miss the few large values that often have most of the bytes.
//
// So each segment keeps the sizes of some keys, and the hash of a key decides whether it is one of them:
//
//	a key is in the sample if hash/2^32 < p,  p = max(floor, size/threshold)
//
// That is Poisson sampling with a probability in proportion to size. It depends only on the key and its present size. So a write
// removes its key from the sample, and adds it again if the rule holds. The sample is then the one that a new walk would draw.
//
// Invariant: after each recorded write the sample has exactly those keys of the segment for which the rule holds. The threshold
// only rises and the floor only falls, since keys that were left out cannot be brought back without a build.

const (
	// A new sample has one in 32 keys, and all from 2 KiB on.
	floorHashMax = 1 << 32 / 32
	thresholdMin = 2 << 10
	// largeEntriesMax bounds the keys that are in a sample for their size. With more the threshold doubles.
	largeEntriesMax = 128

	entryBytes = 8
	// entriesMin is the room that a sample has whatever the budget says. sampleBytes is its memory besides its entries.
	entriesMin  = 8
	sampleBytes = 48
)

// entry is a key and its size, which is 0 if it has no value.
type entry struct{ hash, size uint32 }

func newEntry(key []byte, size int) entry { return entry{uint32(xxhash.Sum64(key)), uint32(size)} }

// rule says which keys a sample has.
type rule struct {
	floorHash uint32
	threshold float64
}

// widestRule holds for each key of any sample.
var widestRule = rule{floorHashMax, thresholdMin}

func (r rule) probability(size uint32) float64 {
	return min(max(float64(r.floorHash)/(1<<32), float64(size)/r.threshold), 1)
}

func (r rule) holds(e entry) bool {
	return e.size > 0 && (e.hash < r.floorHash || float64(e.hash)*r.threshold < float64(e.size)*(1<<32))
}

// sample is the sizes of some keys of a segment.
type sample struct {
	rule
	entries []entry // in order of hash
	leftOut uint32  // the size of the last key that the rule has left out
}

func newSample() *sample { return &sample{rule: widestRule, entries: make([]entry, 0, entriesMin)} }

// bytes returns the memory of s, which may be nil.
func (s *sample) bytes() int {
	if s == nil {
		return 0
	}
	return sampleBytes + cap(s.entries)*entryBytes
}

// hashMax returns a hash above which s has no key. s may be nil.
func (s *sample) hashMax() uint32 {
	if s == nil || len(s.entries) == 0 {
		return 0
	}
	return s.entries[len(s.entries)-1].hash
}

func (s *sample) search(hash uint32) (i int, found bool) {
	return slices.BinarySearchFunc(s.entries, hash, func(e entry, hash uint32) int { return cmp.Compare(e.hash, hash) })
}

// set records the size of a key, and reports whether the sample has to be saved. budget is nil during a build.
func (s *sample) set(e entry, budget *Budget) (changed bool) {
	i, found := s.search(e.hash)
	if found && s.entries[i] == e {
		return false
	}
	changed = found || s.holds(e) || (s.leftOut == 0 && e.size > 0)
	if found {
		s.entries = slices.Delete(s.entries, i, i+1)
	}
	s.add(e, budget)
	return changed
}

// add adds a key that the sample does not have, if the rule holds for it.
func (s *sample) add(e entry, budget *Budget) {
	for s.holds(e) {
		if s.makeRoom(budget) {
			i, _ := s.search(e.hash)
			s.entries = slices.Insert(s.entries, i, e)
			return
		}
	}
	if e.size > 0 {
		s.leftOut = e.size
	}
}

// makeRoom reports whether another entry fits. Otherwise it has narrowed the rule.
func (s *sample) makeRoom(budget *Budget) bool {
	n := len(s.entries)
	small, _ := s.search(s.floorHash)
	switch more := max(n/4, entriesMin); {
	case n-small >= largeEntriesMax:
		s.narrow(rule{s.floorHash, 2 * s.threshold})
	case n < cap(s.entries):
		return true
	case budget == nil || budget.takeForSamples(more*entryBytes):
		s.entries = append(make([]entry, 0, n+more), s.entries...)
		return true
	default:
		s.thin()
	}
	return false
}

// thin halves the probability of each key.
func (s *sample) thin() { s.narrow(rule{s.floorHash / 2, 2 * s.threshold}) }

func (s *sample) narrow(r rule) {
	s.rule = r
	s.entries = slices.DeleteFunc(s.entries, func(e entry) bool {
		if r.holds(e) {
			return false
		}
		s.leftOut = e.size
		return true
	})
}

// adopt accounts for a sample that the budget does not know. It keeps as many entries as fit.
func (s *sample) adopt(budget *Budget) {
	for len(s.entries) > entriesMin && !budget.takeForSamples(sampleBytes+len(s.entries)*entryBytes) {
		s.thin()
	}
	s.entries = append(make([]entry, 0, max(len(s.entries), entriesMin)), s.entries...)
	if len(s.entries) <= entriesMin {
		budget.sampleBytes.Add(int64(s.bytes()))
	}
}

// absorb merges the sample of the next segment into s.
func (s *sample) absorb(next *sample, budget *Budget) {
	budget.releaseSample(s)
	budget.releaseSample(next)
	s.entries, s.leftOut = append(s.entries, next.entries...), cmp.Or(s.leftOut, next.leftOut)
	slices.SortFunc(s.entries, func(a, b entry) int { return cmp.Compare(a.hash, b.hash) })
	s.narrow(rule{min(s.floorHash, next.floorHash), max(s.threshold, next.threshold)})
	s.adopt(budget)
}

// estimate returns the bytes of a segment with that many keys, and their standard error.
//
// An entry stands for 1/p keys of its size (Horvitz and Thompson). The number of keys is known, so those that the entries miss or
// exceed are made up for at the size of the least certain entries. Then there is no error if all keys have one size, also beside
// large ones.
func (s *sample) estimate(keys int) (bytes, deviation uint64) {
	weight := func(p float64) float64 { return (1 - p) / (p * p) } // of an entry in the variance
	var sum, represented, weights, weighted, variance float64
	for _, e := range s.entries {
		p, size := s.probability(e.size), float64(e.size)
		sum, represented = sum+size/p, represented+1/p
		weights, weighted = weights+weight(p), weighted+weight(p)*size
	}
	missed, usual := float64(keys)-represented, float64(s.leftOut)
	if weights > 0 {
		usual = weighted / weights
	} else {
		variance = math.Pow(missed*usual, 2)
	}
	for _, e := range s.entries {
		difference := float64(e.size) - usual
		variance += weight(s.probability(e.size)) * difference * difference
	}
	return uint64(math.Round(max(sum+missed*usual, float64(keys)))), uint64(math.Sqrt(variance))
}
