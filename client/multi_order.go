package client

import (
	"bytes"
	"cmp"
)

// putInOrder lets put write all pairs, so that the last pair of each key is written last.
//
// The cluster keeps no order among puts that are under way together: one may wait for a transaction, or be sent again.
// So the last pairs of repeated keys follow in a second call. A call for each repetition would order the earlier pairs,
// too, but would cost 10,000 round trips for a key that repeats 10,000 times.
func putInOrder(pairs []KeyValue, put func([]KeyValue) ([]Revision, []error)) ([]Revision, []error) {
	isLast := lastRepetitions(pairs)
	if isLast == nil {
		return put(pairs)
	}
	revisions, errs := make([]Revision, len(pairs)), make([]error, len(pairs))
	for _, last := range [...]bool{false, true} {
		var chosen []KeyValue
		var places []int
		for i := range pairs {
			if isLast[i] == last {
				chosen, places = append(chosen, pairs[i]), append(places, i)
			}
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

// lastRepetitions marks the last pair of each key that repeats. It returns nil if no key does.
func lastRepetitions(pairs []KeyValue) (isLast []bool) {
	if keysAscend(pairs) {
		return nil
	}
	places := make(map[string]int, len(pairs))
	for i := range pairs {
		if earlier, repeats := places[string(pairs[i].Key)]; repeats {
			if isLast == nil {
				isLast = make([]bool, len(pairs))
			}
			isLast[earlier], isLast[i] = false, true
		}
		places[string(pairs[i].Key)] = i
	}
	return isLast
}

func keysAscend(pairs []KeyValue) bool {
	for i := 1; i < len(pairs); i++ {
		if bytes.Compare(pairs[i-1].Key, pairs[i].Key) >= 0 {
			return false
		}
	}
	return true
}
