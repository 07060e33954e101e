package splitkey

import (
	"bytes"
	"cmp"
	"slices"
)

// HotKey is a key with its rate of requests.
type HotKey struct {
	Key       []byte // full key; only the beginning of a very long one
	PerSecond float64
}

// HotKeysMax bounds the result of HotKeys. A key with fewer than
// hotKeyRequestsMin requests in a sample may be there by chance: in a large, even load some keys
// are sampled twice.
const (
	HotKeysMax        = 5
	hotKeyRequestsMin = 4
)

// HotKeys returns the keys with the most requests in a sample that took so many seconds, the
// hottest first.
func HotKeys(sample []Request, seconds float64) []HotKey {
	all := make([]*Request, 0, len(sample))
	for i := range sample {
		all = append(all, &sample[i])
	}
	slices.SortFunc(all, func(a, b *Request) int { return bytes.Compare(a.Start, b.Start) })
	keys := slices.DeleteFunc(singleKeyLoads(all), func(k keyLoad) bool { return k.requests < hotKeyRequestsMin })
	slices.SortStableFunc(keys, func(a, b keyLoad) int { return cmp.Compare(b.weight, a.weight) })
	hot := make([]HotKey, 0, HotKeysMax)
	for _, k := range keys[:min(len(keys), HotKeysMax)] {
		hot = append(hot, HotKey{Key: bytes.Clone(k.key), PerSecond: k.weight / seconds})
	}
	return hot
}

// keyLoad is the load of single-key requests for one key.
type keyLoad struct {
	key      []byte
	weight   float64
	requests int
}

// singleKeyLoads returns the load of each key. The sample is in order of start.
func singleKeyLoads(sample []*Request) []keyLoad {
	keys := make([]keyLoad, 0, len(sample))
	for _, s := range sample {
		if !s.singleKey() {
			continue
		}
		if n := len(keys); n == 0 || !bytes.Equal(keys[n-1].key, s.Start) {
			keys = append(keys, keyLoad{key: s.Start})
		}
		k := &keys[len(keys)-1]
		k.weight += s.Weight
		k.requests++
	}
	return keys
}
