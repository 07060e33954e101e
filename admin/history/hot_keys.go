package history

// A key is hot if it stands out. On a quiet cluster every key has a large share of the load, and so has each of a few
// dozen keys that are used evenly. Neither is hot.

import (
	"bytes"
	"slices"
	"sort"
)

const (
	// A hot key has so many requests at least, and that much of its row's, and of all.
	hotKeyRequestsMin              = 8
	hotKeyOfRowMin, hotKeyOfAllMin = 0.3, 0.01
	// It also has hotKeyFactor times the requests of the median key with its prefix, unless it has dominantKeyOfAll of
	// all. With fewer than neighborsMin such keys, the median of all keys counts.
	hotKeyFactor     = 4
	dominantKeyOfAll = 0.25
	neighborsMin     = 8
)

// isHot reports whether key i is hot. Its row has a prefix of full keys, and rowRequests.
func (l keyLoads) isHot(i int, prefix []byte, rowRequests float64) bool {
	requests := l.requests[i]
	if requests < max(hotKeyRequestsMin, hotKeyOfRowMin*rowRequests, hotKeyOfAllMin*l.total) {
		return false
	}
	return requests >= dominantKeyOfAll*l.total || requests >= hotKeyFactor*l.medianWith(prefix)
}

// medianWith returns the requests of the median key with a prefix, or of all keys if few have it.
func (l keyLoads) medianWith(prefix []byte) float64 {
	first, _ := slices.BinarySearchFunc(l.keys, prefix, bytes.Compare)
	count := sort.Search(len(l.keys)-first, func(i int) bool { return !bytes.HasPrefix(l.keys[first+i], prefix) })
	requests := l.requests
	if count >= neighborsMin {
		requests = requests[first:][:count]
	}
	return slices.Sorted(slices.Values(requests))[len(requests)/2]
}
