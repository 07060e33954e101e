package bench

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
)

const (
	keyBytes  = 32 // unless the prefix is long
	hashBytes = 8
	// suffixBytesMin is the space after the prefix. It takes the 13 digits of a sequential key, or a hash and 9 digits.
	suffixBytesMin = 17
	prefixBytesMax = 256
)

func (c *Config) keyBytes() int { return max(keyBytes, len(c.Prefix)+suffixBytesMin) }

// hashesKeys reports whether keys begin with a hash.
func (c *Config) hashesKeys() bool {
	if c.Workload == YCSB {
		return !c.Core.Ordered
	}
	return c.Distribution != Sequential
}

// Owns reports whether any run with this prefix may have written a key. The keys of a run whose prefix begins with this
// one lie in the same range. If this prefix has at least 15 bytes, they are longer, and so are not owned.
func (c *Config) Owns(key []byte) bool {
	suffix, found := bytes.CutPrefix(key, []byte(c.Prefix))
	return found && len(key) == c.keyBytes() && (c.Prefix == "" || len(bytes.TrimLeft(suffix, "0123456789abcdef")) == 0)
}

// MaxSplitParts returns the most parts into which SplitKeys can divide the keys.
func (c *Config) MaxSplitParts() uint64 {
	if c.hashesKeys() {
		return 1_000_000
	}
	return min(c.Keys, 1_000_000)
}

// keyBuilder builds keys: the prefix, the hash of a number unless keys are sequential, and the last
// digits of the number. Key i is the same in every run, so that one run can read what another has
// written.
//
// After a prefix the hash is hexadecimal, so that people can read keys and shard boundaries. Without a prefix it is
// binary, so that the keys spread over initial shards, which divide the whole byte range.
type keyBuilder struct {
	hashed   bool
	text     bool // the hash is hexadecimal
	hashAt   int
	digitsAt int
	buf      []byte
}

func newKeyBuilder(c *Config) *keyBuilder {
	k := &keyBuilder{hashed: c.hashesKeys(), text: c.Prefix != "", buf: make([]byte, c.keyBytes())}
	k.hashAt = copy(k.buf, c.Prefix)
	k.digitsAt = k.hashAt
	if k.hashed {
		k.digitsAt += hashBytes
	}
	return k
}

var zeros = bytes.Repeat([]byte{'0'}, keyBytes)

// key returns the i-th key. The slice is valid until the next call.
func (k *keyBuilder) key(i uint64) []byte {
	if k.hashed {
		var sum [hashBytes]byte
		binary.BigEndian.PutUint64(sum[:], k.position(i))
		if k.text {
			hex.Encode(k.buf[k.hashAt:], sum[:hashBytes/2])
		} else {
			copy(k.buf[k.hashAt:], sum[:])
		}
	}
	digits := k.buf[k.digitsAt:]
	copy(digits, zeros)
	for p, n := len(digits)-1, i; p >= 0 && n > 0; p, n = p-1, n/10 {
		digits[p] = byte('0' + n%10)
	}
	return k.buf
}

// position returns the hash by which the i-th key is sorted. A text key has only its upper half.
func (k *keyBuilder) position(i uint64) uint64 {
	if k.text {
		return uint64(shortHash(uint32(i))) << 32
	}
	return hash(i)
}

// last returns the key of the last call of key.
func (k *keyBuilder) last() []byte { return k.buf }

// shortSplitPartsMax is the number of parts up to which a split key has two bytes of the hash. Beyond it the parts
// would differ too much in size, so it has four. Later runs find the shards of earlier ones by these keys.
const shortSplitPartsMax = 1001

// SplitKeys returns the keys that divide those of the run into equal parts, at most MaxSplitParts. For Transfer
// the parts are equal within each half of the keys, so that the middle is a split key also if their
// number is odd.
func (c *Config) SplitKeys(parts int) (keys [][]byte) {
	k := newKeyBuilder(c)
	total, width := c.Keys, 2
	if parts > shortSplitPartsMax {
		width = 4
	}
	if k.hashed {
		total = 1 << (8 * width) // values of the first bytes
	}
	for i := 1; i < parts; i++ {
		at := uint64(i) * total / uint64(parts)
		if c.Workload == Transfer {
			at = splitInHalves(uint64(i), uint64(parts), total)
		}
		if k.hashed {
			start := binary.BigEndian.AppendUint64(nil, at)[8-width:]
			if k.text {
				start = hex.AppendEncode([]byte(c.Prefix), start)
			}
			keys = append(keys, start)
		} else {
			keys = append(keys, bytes.Clone(k.key(at)))
		}
	}
	return keys
}

// splitInHalves returns the start of part i, from 0, if each half of total is divided into equal parts.
func splitInHalves(i, parts, total uint64) uint64 {
	lower, middle := parts/2, total/2
	if i <= lower {
		return i * middle / lower
	}
	return middle + (i-lower)*(total-middle)/(parts-lower)
}

// hash maps numbers to numbers, one to one, so that consecutive ones are far apart. It is the
// finalizer of MurmurHash3, applied to i+1 because that maps 0 to 0.
func hash(i uint64) uint64 {
	i++
	i ^= i >> 33
	i *= 0xff51afd7ed558ccd
	i ^= i >> 33
	i *= 0xc4ceb9fe1a85ec53
	return i ^ i>>33
}

// shortHash is like hash for 32 bits, which fill hashBytes hexadecimal digits. Two keys are equal only if their numbers
// agree in these bits and in at least five decimal digits, so they are more than 1e13 apart. With the offset, the
// hashes of 0 and 1 differ in the highest bit, as hashedHalf requires.
func shortHash(i uint32) uint32 {
	i += 2
	i ^= i >> 16
	i *= 0x85ebca6b
	i ^= i >> 13
	i *= 0xc2b2ae35
	return i ^ i>>16
}

// values returns slices of one random buffer as values. They differ, hardly compress, and need no
// allocation. They must not be changed.
type values struct {
	buf  []byte
	size lengths
}

// valueStarts is the number of different values. It is so large that the values of one log entry rarely overlap, which
// would let the entry compress.
const valueStarts = 8 << 20

func newValues(size int, seed uint64) values {
	v := values{buf: make([]byte, size+valueStarts), size: lengths{terms: 1, min: size}}
	var key [32]byte
	binary.BigEndian.PutUint64(key[:], seed)
	_, _ = rand.NewChaCha8(key).Read(v.buf) // it never fails
	return v
}

func (v *values) pick(r *rand.Rand) []byte {
	at := int(r.Uint32() % valueStarts)
	end := at + v.size.next(r)
	return v.buf[at:end:end]
}
