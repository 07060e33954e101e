package splitkey

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// BySize finds the shortest separator near the middle of a shard's bytes. It remembers at most sizeMarksMax
// places, however many keys there are.
type BySize struct {
	Keys, Bytes uint64 // added so far

	marks []sizeMark
	gap   uint64 // minimum bytes between two marks
	last  []byte // the key that was added last

	largestKey      []byte
	largestKeyBytes uint64
}

// sizeMark is a place between two neighbouring keys.
type sizeMark struct {
	key      []byte // their separator
	previous []byte // the lower one, cut to the length of key
	below    uint64 // the bytes of all keys below key
}

const (
	sizeMarksMax = 256
	// sizeShareSlack is the share of the bytes by which a split may be less even than the best one, for a shorter key.
	// Two neighbours may have a secret in common, as sessions/TOKEN/a and sessions/TOKEN/b do.
	sizeShareSlack = 0.02
	// sizeShareMin is the smallest share of the bytes that a side of a split may have. A key
	// that leaves a third on either side exists unless one key has more than a third itself. The
	// difference allows for the distance between marks.
	sizeShareMin = 0.3
	// unevenShareMin replaces it for UnevenKey.
	unevenShareMin = 0.1
)

// Add adds the next key in order, with the bytes of it and its value. key is not kept.
func (k *BySize) Add(key []byte, bytesOf int) {
	if n := len(k.marks); n == 0 || k.Bytes >= k.marks[n-1].below+k.gap {
		k.mark(shard.Separator(k.last, key))
	}
	k.last = append(k.last[:0], key...)
	if size := uint64(bytesOf); size > k.largestKeyBytes {
		k.largestKey, k.largestKeyBytes = append(k.largestKey[:0], key...), size
	}
	k.Keys++
	k.Bytes += uint64(bytesOf)
}

// mark remembers the place after the last key, if a shard can start at its separator.
func (k *BySize) mark(separator []byte) {
	if len(separator) > shard.StartKeyBytesMax {
		return
	}
	if len(k.marks) == sizeMarksMax {
		k.thin()
	}
	previous := k.last[:min(len(k.last), len(separator))]
	k.marks = append(k.marks, sizeMark{key: bytes.Clone(separator), previous: bytes.Clone(previous), below: k.Bytes})
}

// thin widens the gap so that at most half of the marks stay.
func (k *BySize) thin() {
	k.gap = k.Bytes/(sizeMarksMax/2) + 1
	kept := k.marks[:1]
	for _, m := range k.marks[1:] {
		if m.below >= kept[len(kept)-1].below+k.gap {
			kept = append(kept, m)
		}
	}
	clear(k.marks[len(kept):])
	k.marks = kept
}

// SplitKey returns the shortest key that divides the bytes about as well as any, and about the bytes below it. key is
// nil if no key is good enough, and refusal explains why.
func (k *BySize) SplitKey() (key []byte, below uint64, refusal string) {
	return k.splitKey(sizeShareMin)
}

// UnevenKey is SplitKey for a shard that must get smaller even if one key has most of its bytes. It then cuts off the
// keys on one side of that key.
func (k *BySize) UnevenKey() (key []byte, refusal string) {
	key, _, refusal = k.splitKey(unevenShareMin)
	return key, refusal
}

func (k *BySize) splitKey(shareMin float64) (key []byte, below uint64, refusal string) {
	near := k.nearMiddle(shareMin)
	if len(near) == 0 {
		return nil, 0, k.refusal()
	}
	key = shard.Separator(near[0].previous, near[len(near)-1].key)
	below = near[0].below
	for _, m := range near { // the last mark before the key is close to it, but a large key may precede the next one
		if bytes.Compare(m.key, key) <= 0 {
			below = m.below
		}
	}
	return key, below, ""
}

// nearMiddle returns the marks that are good enough and within sizeShareSlack of the best one. They are consecutive,
// and every place between them is as good.
func (k *BySize) nearMiddle(shareMin float64) []sizeMark {
	if k.Bytes == 0 || len(k.marks) == 0 {
		return nil
	}
	share := func(m sizeMark) float64 { return float64(min(m.below, k.Bytes-m.below)) / float64(k.Bytes) }
	best := slices.MaxFunc(k.marks, func(a, b sizeMark) int { return cmp.Compare(share(a), share(b)) })
	least := max(share(best)-sizeShareSlack, shareMin)
	return slices.DeleteFunc(slices.Clone(k.marks), func(m sizeMark) bool { return share(m) < least })
}

func (k *BySize) refusal() string {
	switch share := float64(k.largestKeyBytes) / float64(k.Bytes); {
	case k.Bytes == 0:
		return "it is empty"
	case k.largestKeyBytes > k.Bytes/3:
		return fmt.Sprintf("key %s has %.0f %% of the bytes", shard.QuoteKey(k.largestKey), share*100)
	}
	return "its keys are too long for a shard to start at"
}
