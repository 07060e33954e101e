package ordered

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func key(n int) []byte { return fmt.Appendf(nil, "%05d", n) }

func TestMapAgreesWithABuiltInOne(t *testing.T) {
	const keys = 10 * chunkEntriesMax
	random, want := rand.New(rand.NewPCG(1, 2)), map[int]bool{}
	var m, clone Map[int]
	var cloned []int
	for _, adds := range []bool{true, true, false, false, true} {
		for i, n := range random.Perm(keys) {
			if _, found := m.Get(key(n)); found != want[n] || m.Len() != len(want) {
				t.Fatalf("key %d is found: %v; %d keys, want %d", n, found, m.Len(), len(want))
			}
			if adds {
				m.Set(key(n), n)
				want[n] = true
			} else {
				m.Delete(key(n))
				delete(want, n)
			}
			if i%16 != 0 {
				continue
			}
			within := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(k int) bool { return k < n || k >= n+300 })
			if got := slices.Collect(m.Range(key(n), key(n+300))); !slices.Equal(got, within) {
				t.Fatalf("from %d on: %v, want %v", n, got, within)
			}
			first, hasFirst := m.First(key(n), key(n+300))
			last, hasLast := m.Last(key(n), key(n+300))
			if some := len(within) > 0; hasFirst != some || hasLast != some ||
				(some && (first != within[0] || last != within[len(within)-1])) {
				t.Fatalf("the ends of %v are %d and %d", within, first, last)
			}
			if got := slices.Collect(clone.Range(nil, nil)); !slices.Equal(got, cloned) {
				t.Fatalf("a clone has changed from %v to %v", cloned, got)
			}
			if last, found := clone.Last(nil, nil); found != (cloned != nil) || (found && last != slices.Max(cloned)) {
				t.Fatalf("the last of %v is %d", cloned, last)
			}
			clone, cloned = m.Clone(), slices.Sorted(maps.Keys(want))
		}
	}
}

func TestSpansAgreeWithABitmap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var s Spans
	var has [5010]bool
	for range 3000 {
		start := random.IntN(5000)
		end := start + 1 + random.IntN(9)
		span := shard.Span{Start: key(start), End: key(end)}
		if got := s.Overlaps(shard.KeyRange(span)); got != slices.Contains(has[start:end], true) {
			t.Fatalf("[%d, %d) overlaps: %v", start, end, got)
		}
		gaps, trimmed := s.Gaps(span), s.Trim(span)
		if n := len(gaps); (string(trimmed.Start) < string(trimmed.End)) != (n > 0) ||
			(n > 0 && !(slices.Equal(trimmed.Start, gaps[0].Start) && slices.Equal(trimmed.End, gaps[n-1].End))) {
			t.Fatalf("[%d, %d) has the gaps %v, and is trimmed to %v", start, end, gaps, trimmed)
		}
		for n := start; n < end; n++ {
			inGap := slices.ContainsFunc(gaps, func(gap shard.Span) bool { return gap.Contains(key(n)) })
			if inGap == has[n] || s.Overlaps(shard.KeyRange{Start: key(n)}) != has[n] {
				t.Fatalf("key %d was added: %v; gaps %v", n, has[n], gaps)
			}
			has[n] = true
		}
		s.Add(span)
	}
}
