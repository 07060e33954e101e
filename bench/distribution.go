package bench

import (
	"math"
	"math/rand/v2"
	"sync/atomic"
)

// chooser chooses the number of the next key, from 0. All clients of a run share one.
type chooser interface {
	next(r *rand.Rand) uint64
}

func newChooser(d Distribution, keys uint64) chooser {
	switch d {
	case Zipfian:
		return newZipf(keys)
	case Sequential:
		return &sequence{keys: keys}
	}
	return uniform(keys)
}

// newHalves returns choosers of the two halves of the key set. all chooses from the whole set. The
// halves meet in the middle of the key range, where SplitKeys splits.
func newHalves(c *Config, all chooser) [2]chooser {
	if c.Distribution == Sequential {
		middle := c.Keys / 2
		return [2]chooser{&sequence{keys: middle}, &sequence{first: middle, keys: c.Keys - middle}}
	}
	keys := newKeyBuilder(c)
	return [2]chooser{hashedHalf{all: all, keys: keys, highBit: 0}, hashedHalf{all: all, keys: keys, highBit: 1}}
}

// hashedHalf chooses keys whose hash has this highest bit. Their relative probabilities are those of
// all. Neither half is empty, because the hashes of the first two keys differ in the bit.
type hashedHalf struct {
	all     chooser
	keys    *keyBuilder // only read
	highBit uint64
}

func (h hashedHalf) next(r *rand.Rand) uint64 {
	for {
		if i := h.all.next(r); h.keys.position(i)>>63 == h.highBit {
			return i
		}
	}
}

type uniform uint64

func (u uniform) next(r *rand.Rand) uint64 { return r.Uint64N(uint64(u)) }

type sequence struct {
	first, keys uint64
	last        atomic.Uint64
}

func (s *sequence) next(*rand.Rand) uint64 { return s.first + (s.last.Add(1)-1)%s.keys }

// zipfTheta is the skew of YCSB. The Zipf of math/rand needs one above 1.
const zipfTheta = 0.99

// zipf chooses k, from 0, with a probability proportional to (k+1)^-theta. The algorithm is that
// of Gray et al., "Quickly generating billion-record synthetic databases", SIGMOD 1994. Clients
// share a zipf: it never changes.
type zipf struct {
	keys              uint64
	zetan, alpha, eta float64
	half              float64 // 1 + 0.5^theta
}

func newZipf(keys uint64) *zipf {
	zeta2 := zeta(min(keys, 2))
	z := &zipf{keys: keys, zetan: zeta(keys), alpha: 1 / (1 - zipfTheta), half: 1 + math.Pow(0.5, zipfTheta)}
	z.eta = (1 - math.Pow(2/float64(keys), 1-zipfTheta)) / (1 - zeta2/z.zetan)
	return z
}

func (z *zipf) next(r *rand.Rand) uint64 {
	u := r.Float64()
	switch uz := u * z.zetan; {
	case uz < 1 || z.keys == 1:
		return 0
	case uz < z.half || z.keys == 2:
		return 1
	}
	return min(uint64(float64(z.keys)*math.Pow(z.eta*u-z.eta+1, z.alpha)), z.keys-1)
}

// zetaExact is the number of terms that zeta adds. It replaces the others by their integral, which
// is exact to many digits there.
const zetaExact = 1 << 10

// zeta returns the sum of k^-theta for k from 1 to n.
func zeta(n uint64) float64 {
	var sum float64
	for k := uint64(1); k <= min(n, zetaExact); k++ {
		sum += math.Pow(float64(k), -zipfTheta)
	}
	if n > zetaExact {
		const e = 1 - zipfTheta
		sum += (math.Pow(float64(n)+0.5, e) - math.Pow(zetaExact+0.5, e)) / e
	}
	return sum
}
