package bench

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// Core has the parameters of YCSB's core workload that the other workloads lack. Package ycsb fills it in and
// checks it. A record is one key, whose value has all fields.
type Core struct {
	Name       string // of the workload or its file
	Ordered    bool   // keys are in the order of their numbers, not of a hash
	Fields     int
	FieldBytes Lengths
	ScanRows   Lengths

	// For Hotspot: the fraction HotOps of the operations goes to the first keys, which are the fraction HotKeys.
	HotKeys, HotOps float64
	// For Exponential: RecentPercent of the operations go to the newest keys, which are the fraction RecentKeys.
	RecentPercent, RecentKeys float64

	// Ignored has, by name, the properties that the run does not honor, and the reason for each.
	Ignored map[string]string
}

// Lengths is a distribution of lengths from Min to Max. It is uniform, unless Zipfian makes short ones likely.
type Lengths struct {
	Min, Max int
	Zipfian  bool
}

// lengths draws the sum of some Lengths.
type lengths struct {
	terms, min int
	extra      chooser // of each term; nil: all have the minimum
}

func newLengths(terms int, l Lengths) lengths {
	switch choices := uint64(l.Max - l.Min + 1); {
	case choices == 1:
		return lengths{terms, l.Min, nil}
	case l.Zipfian:
		return lengths{terms, l.Min, newZipf(choices)}
	default:
		return lengths{terms, l.Min, uniform(choices)}
	}
}

func (l *lengths) next(r *rand.Rand) int {
	sum := l.terms * l.min
	for i := 0; l.extra != nil && i < l.terms; i++ {
		sum += int(l.extra.next(r))
	}
	return sum
}

// inserts numbers the keys of OpInsert. Inserts end in any order, so a key may be chosen for other operations only
// when all inserts up to it have ended.
type inserts struct {
	claimed atomic.Uint64 // the next key to insert
	stored  atomic.Uint64 // keys that may be chosen

	mu    sync.Mutex
	early map[uint64]bool // inserts that have ended before an earlier one, which ends within the timeout
}

func newInserts(keys uint64) *inserts {
	n := &inserts{early: map[uint64]bool{}}
	n.claimed.Store(keys)
	n.stored.Store(keys)
	return n
}

func (n *inserts) begin() uint64 { return n.claimed.Add(1) - 1 }

func (n *inserts) end(key uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.early[key] = true
	stored := n.stored.Load()
	for ; n.early[stored]; stored++ {
		delete(n.early, stored)
	}
	n.stored.Store(stored)
}

// newCoreChooser returns a request distribution of YCSB.
func newCoreChooser(c *Config, n *inserts) chooser {
	switch c.Distribution {
	case Zipfian:
		return newScrambled(c, n)
	case Latest:
		l := &latest{inserts: n}
		l.ages.Store(newZipf(c.Keys))
		return l
	case Hotspot:
		return hotspot{keys: c.Keys, hot: uint64(float64(c.Keys) * c.Core.HotKeys), hotOps: c.Core.HotOps}
	case Exponential:
		return exponential{n, float64(c.Keys) * c.Core.RecentKeys / -math.Log(1-c.Core.RecentPercent/100)}
	}
	return newChooser(c.Distribution, c.Keys)
}

// scrambledRanks is the number of ranks of YCSB's zipfian distribution, whatever the number of keys is. So its most
// popular key gets 3.8% of the operations, and with Zipfian of a million keys it gets 6.5%.
const scrambledRanks = 10_000_000_001

// scrambled hashes a rank to a key. The hashes cover the keys that are expected to be inserted, too, so that a key
// keeps its popularity while others are added.
type scrambled struct {
	ranks   *zipf
	keys    uint64
	inserts *inserts
}

func newScrambled(c *Config, n *inserts) *scrambled {
	ops, mix := c.Ops, c.mix()
	if ops == 0 {
		ops = c.Keys // as in the files of the workloads a to f
	}
	// The bound keeps the draws for one key few.
	expected := min(2*float64(ops)*mix[OpInsert]/mix.sum(), 100*float64(c.Keys))
	return &scrambled{ranks: newZipf(scrambledRanks), keys: c.Keys + uint64(expected) + 1, inserts: n}
}

func (s *scrambled) next(r *rand.Rand) uint64 {
	for {
		if key := scramble(s.ranks.next(r)) % s.keys; key < s.inserts.stored.Load() {
			return key
		}
	}
}

// scramble returns the magnitude of a number's FNV-1a hash, which YCSB reads as signed.
func scramble(n uint64) uint64 {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], n)
	h := fnv.New64a()
	_, _ = h.Write(b[:]) // it never fails
	sum := int64(h.Sum64())
	return uint64(max(sum, -sum))
}

// latest chooses the age of a key by a zipf, which it replaces when the keys have grown by 1%.
type latest struct {
	inserts *inserts
	ages    atomic.Pointer[zipf]
}

func (l *latest) next(r *rand.Rand) uint64 {
	ages := l.ages.Load() // first, so that it has no more keys than are stored
	stored := l.inserts.stored.Load()
	if stored > ages.keys+ages.keys/100 {
		ages = newZipf(stored)
		l.ages.Store(ages)
	}
	return stored - 1 - ages.next(r)
}

type hotspot struct {
	keys, hot uint64
	hotOps    float64
}

func (h hotspot) next(r *rand.Rand) uint64 {
	if h.hot == h.keys || (h.hot > 0 && r.Float64() < h.hotOps) {
		return r.Uint64N(h.hot)
	}
	return h.hot + r.Uint64N(h.keys-h.hot)
}

type exponential struct {
	inserts *inserts
	meanAge float64
}

func (e exponential) next(r *rand.Rand) uint64 {
	// This inverts the distribution, cut off at the oldest key.
	stored := e.inserts.stored.Load()
	age := -e.meanAge * math.Log1p(r.Float64()*math.Expm1(-float64(stored)/e.meanAge))
	return stored - 1 - min(uint64(age), stored-1)
}
