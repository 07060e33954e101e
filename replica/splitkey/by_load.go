package splitkey

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// Request is one request of a sample. It stands for Weight requests.
type Request struct {
	Access
	Weight float64
	Late   bool // sampled in the later half of the time
}

// No side of a split may have more than sideShareMax of the load. A sample with fewer requests
// than sampledRequestsMin is not conclusive.
const (
	sideShareMax       = 2.0 / 3
	sampledRequestsMin = 64
)

// ByLoad returns the separator that divides the load of a shard best, judged by a sample of its
// requests. key is nil if no key is good enough, and refusal explains why.
//
// A key is judged by the load that the busier side of the split would have. A scan or batch that
// spans the key would be made at both sides, and counts for both. So one number covers both ways
// in which a key can be bad: imbalance, and requests that are cut in two.
//
// That is not enough for keys that are written in ascending order. Some key divides their past
// load, but all future load is on one side of it, and the shard would be split again and again.
// So neither side may have more than sideShareMax in either half of the time.
//
// If each key has less than a third of the load and no request spans several keys, there is
// always a good key: the first one with a third of the load at or below it.
func ByLoad(sample []Request, span shard.Span) (key []byte, refusal string) {
	s := newSplitKeySearch(sample, span)
	if len(s.starts) < sampledRequestsMin {
		return nil, "too few requests were sampled to tell where its load is"
	}
	best, loadMoves := sideShareMax*s.total.sum(), false
	for s.next() {
		busier := s.busierSide()
		switch {
		case busier > best:
		case !s.balancedInBothHalves():
			loadMoves = true
		default:
			key, best = s.key, busier
		}
	}
	if key != nil {
		return key, ""
	}
	return nil, s.refusal(loadMoves)
}

// loadByHalf is the load in the earlier and in the later half of the time.
type loadByHalf [2]float64

func (l *loadByHalf) add(s *Request) {
	if s.Late {
		l[1] += s.Weight
	} else {
		l[0] += s.Weight
	}
}

func (l *loadByHalf) sum() float64 { return l[0] + l[1] }

// splitKeySearch visits a separator before each start key of a sample in order, and knows the load on both sides
// of the current one.
type splitKeySearch struct {
	starts []*Request // in order of start
	ends   []*Request // those with an end, in order of end
	total  loadByHalf

	start                  []byte     // the current start key
	key                    []byte     // the separator before it
	startsBelow, endsBelow int        // numbers of starts below key, and of ends at or below it
	startedLoad, endedLoad loadByHalf // of requests that start below key, and of those that end there
}

// newSplitKeySearch ignores keys outside span: they were sampled before a split.
func newSplitKeySearch(sample []Request, span shard.Span) *splitKeySearch {
	search := &splitKeySearch{starts: make([]*Request, 0, len(sample))}
	clipped := slices.Clone(sample)
	for i := range clipped {
		s := &clipped[i]
		if !s.singleKey() {
			s.Start, s.End = shard.MaxKey(s.Start, span.Start), shard.MinKey(s.End, span.End)
		}
		if !span.Contains(s.Start) || !s.singleKey() && bytes.Compare(s.Start, s.End) >= 0 {
			continue
		}
		search.total.add(s)
		search.starts = append(search.starts, s)
		if !s.singleKey() {
			search.ends = append(search.ends, s)
		}
	}
	slices.SortFunc(search.starts, func(a, b *Request) int { return bytes.Compare(a.Start, b.Start) })
	slices.SortFunc(search.ends, func(a, b *Request) int { return bytes.Compare(a.End, b.End) })
	return search
}

// next moves to the next start key, and reports whether there is one. The separator before the first
// one is never chosen, because all load is on one side of it.
func (s *splitKeySearch) next() bool {
	for s.startsBelow < len(s.starts) {
		request := s.starts[s.startsBelow]
		if !bytes.Equal(request.Start, s.start) {
			s.key, s.start = shard.Separator(s.boundBelow(request.Start), request.Start), request.Start
			s.passEnds()
			return true
		}
		s.passStart(request)
	}
	return false
}

// boundBelow returns the highest start or end in the sample that is below the next start key. A separator above it cuts
// no range that ends earlier.
func (s *splitKeySearch) boundBelow(next []byte) []byte {
	bound := s.start
	for _, request := range s.ends[s.endsBelow:] {
		if bytes.Compare(request.End, next) >= 0 {
			break
		}
		bound = shard.MaxKey(bound, request.End)
	}
	return bound
}

// passStart counts a request whose start is below all later keys.
func (s *splitKeySearch) passStart(request *Request) {
	s.startsBelow++
	s.startedLoad.add(request)
	if request.singleKey() {
		s.endedLoad.add(request)
	}
}

// passEnds counts the requests that end at or below the key.
func (s *splitKeySearch) passEnds() {
	for s.endsBelow < len(s.ends) && bytes.Compare(s.ends[s.endsBelow].End, s.key) <= 0 {
		s.endedLoad.add(s.ends[s.endsBelow])
		s.endsBelow++
	}
}

// sides returns the load that each side of a split at the key would have. Left is what starts
// below the key. Right is what does not end there.
func (s *splitKeySearch) sides() (left, right loadByHalf) {
	return s.startedLoad, loadByHalf{s.total[0] - s.endedLoad[0], s.total[1] - s.endedLoad[1]}
}

func (s *splitKeySearch) busierSide() float64 {
	left, right := s.sides()
	return max(left.sum(), right.sum())
}

func (s *splitKeySearch) balancedInBothHalves() bool {
	left, right := s.sides()
	for i, total := range s.total {
		if max(left[i], right[i]) > sideShareMax*total {
			return false
		}
	}
	return true
}

// refusal explains why no key is good enough. loadMoves means that one was over the whole time,
// but not in each half of it.
func (s *splitKeySearch) refusal(loadMoves bool) string {
	key, weight := s.hottestKey()
	switch share := weight / s.total.sum(); {
	case share > 1-sideShareMax:
		return fmt.Sprintf("key %s gets %.0f %% of the load", shard.QuoteKey(key), share*100)
	case loadMoves:
		return "its load moves from key to key, and would have left one side of a split"
	}
	return "its scans and batches lie across every key that would divide its load"
}

// hottestKey returns the key with the most single-key requests.
func (s *splitKeySearch) hottestKey() (key []byte, weight float64) {
	for _, k := range singleKeyLoads(s.starts) {
		if k.weight > weight {
			key, weight = k.key, k.weight
		}
	}
	return key, weight
}
