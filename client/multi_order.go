package client

import (
	"bytes"
	"cmp"
)

// putInOrder lets put write all pairs, and those with the same key one after the other.
//
// The cluster keeps no order among puts that are under way together: one may wait for a transaction, or be sent again.
// So the first call of put has the first pair of each key, the second call the second pairs, and so on.
func putInOrder(pairs []KeyValue, put func([]KeyValue) ([]Revision, []error)) ([]Revision, []error) {
	if keysAscend(pairs) {
		return put(pairs)
	}
	revisions, errs := make([]Revision, len(pairs)), make([]error, len(pairs))
	for _, places := range byOccurrence(pairs) {
		chosen := make([]KeyValue, len(places))
		for j, i := range places {
			chosen[j] = pairs[i]
		}
		written, failed := put(chosen)
		for j, i := range places {
			revisions[i] = written[j]
			if failed != nil {
				errs[i] = failed[j]
			}
		}
	}
	if cmp.Or(errs...) == nil {
		return revisions, nil
	}
	return revisions, errs
}

// byOccurrence returns the places of the first pairs of all keys, of the second pairs, and so on.
func byOccurrence(pairs []KeyValue) (places [][]int) {
	earlier := make(map[string]int, len(pairs))
	for i := range pairs {
		n := earlier[string(pairs[i].Key)]
		earlier[string(pairs[i].Key)] = n + 1
		if n == len(places) {
			places = append(places, nil)
		}
		places[n] = append(places[n], i)
	}
	return places
}

func keysAscend(pairs []KeyValue) bool {
	for i := 1; i < len(pairs); i++ {
		if bytes.Compare(pairs[i-1].Key, pairs[i].Key) >= 0 {
			return false
		}
	}
	return true
}
