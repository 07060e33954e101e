package splitkey

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
)

var testSpan = shard.Span{Start: []byte("\x02b"), End: []byte("\x02y")}

// times samples n requests, as many in the earlier as in the later half of the time.
func times(n int, start, end string) (sample []Request) {
	for i := range n {
		sample = append(sample, Request{Access: Access{Start: []byte(start), End: []byte(end)}, Weight: 1, Late: i%2 == 1})
	}
	return sample
}

// each samples one request for each of n keys between start and end, alternately early and late.
func each(n int, start, end byte) (sample []Request) {
	for i := range n {
		at := float64(start) + float64(end-start)*float64(i)/float64(n)
		key := fmt.Sprintf("\x02%c%03d", byte(at), int(1000*(at-math.Floor(at))))
		sample = append(sample, Request{Access: Access{Start: []byte(key)}, Weight: 1, Late: i%2 == 1})
	}
	return sample
}

func late(sample []Request, is bool) []Request {
	for i := range sample {
		sample[i].Late = is
	}
	return sample
}

func TestByLoad(t *testing.T) {
	for _, c := range []struct {
		name     string
		sample   []Request
		from, to string // the key that is found lies between, both included
		refusal  string
	}{
		{"too few", each(63, 'b', 'x'), "", "", "too few requests"},
		{"uniform", each(400, 'b', 'x'), "\x02l", "\x02n", ""},
		{"in one half of the span", each(400, 'b', 'd'), "\x02b900", "\x02c100", ""},
		{"one hot key alone", times(200, "\x02k", ""), "", "", `key "k" gets 100 % of the load`},
		{"one hot key and a few others", slices.Concat(times(200, "\x02k", ""), each(200, 'b', 'x')), "", "", `key "k" gets 50 % of the load`},
		{"a hot key with a third", slices.Concat(times(90, "\x02k", ""), each(210, 'b', 'x')), "\x02k", "\x02m", ""},
		{"one hot key at the start, half of the load", slices.Concat(times(200, "\x02b", ""), each(200, 'c', 'x')), "\x02c", "\x02c", ""},
		{"a hot key that is all but a few", slices.Concat(times(390, "\x02b", ""), each(10, 'c', 'x')), "", "", `key "b" gets 98 % of the load`},
		{"two hot keys", slices.Concat(times(200, "\x02k", ""), times(200, "\x02p", "")), "\x02p", "\x02p", ""},
		{"two hot keys, not alike", slices.Concat(times(300, "\x02k", ""), times(100, "\x02p", "")), "", "", `key "k" gets 75 % of the load`},
		{"two hot keys, side by side", slices.Concat(each(100, 'b', 'x'), times(200, "\x02k", ""), times(200, "\x02k\x00", "")), "\x02k\x00", "\x02k\x00", ""},
		{"short scans", slices.Concat(times(100, "\x02c", "\x02d"), times(100, "\x02e", "\x02g"), times(100, "\x02l", "\x02m"), times(100, "\x02r", "\x02x")), "\x02l", "\x02l", ""},
		{"no scan is cut", slices.Concat(times(100, "\x02c", "\x02ka"), times(100, "\x02kbc", "")), "\x02kb", "\x02kb", ""},
		{"scans of everything", times(200, "\x02", "\x03"), "", "", "its scans and batches lie across"},
		{"scans that end in the shard", times(200, "\x02", "\x02k"), "", "", "its scans and batches lie across"},
		{"scans of everything besides gets", slices.Concat(times(200, "\x02b", "\x03"), each(200, 'b', 'x')), "", "", "its scans and batches lie across"},
		{"a few scans of everything besides gets", slices.Concat(times(100, "\x02b", "\x03"), each(300, 'b', 'x')), "\x02l", "\x02n", ""},
		{"a hot scan", slices.Concat(times(200, "\x02l", "\x02n"), each(200, 'b', 'x')), "", "", "its scans and batches lie across"},
		{"keys in their order", slices.Concat(late(each(200, 'c', 'f'), false), late(each(200, 'f', 'i'), true)), "", "", "its load moves"},
		{"keys in their order, besides others", slices.Concat(late(each(100, 'c', 'f'), false), late(each(100, 'f', 'i'), true), each(200, 'k', 'x')), "\x02k", "\x02k", ""},
		{"what is outside does not count", slices.Concat(times(1000, "\x02a", ""), times(100, "\x02a", "\x02b"), each(400, 'b', 'x')), "\x02l", "\x02n", ""},
		{"all at the start", times(200, "\x02b", ""), "", "", `key "b" gets 100 % of the load`},
	} {
		at, refusal := ByLoad(c.sample, testSpan)
		if string(at) < c.from || string(at) > c.to || !strings.Contains(refusal, c.refusal) || (at == nil) != (refusal != "") {
			t.Errorf("%s: at %q, refused: %s; want it between %q and %q, and %q", c.name, at, refusal, c.from, c.to, c.refusal)
		}
	}
}

// sidesOf returns the load of the busier side of a split at key, in total and in each half of the
// time. It follows the definition, and not the order in which splitKeySearch works.
func sidesOf(sample []Request, key []byte) (busier, total [3]float64) {
	var left, right [3]float64
	for _, s := range sample {
		if !testSpan.Contains(s.Start) {
			continue
		}
		part := 1
		if s.Late {
			part = 2
		}
		below := bytes.Compare(s.Start, key) < 0
		above := !below
		if len(s.End) > 0 && bytes.Compare(s.End, key) > 0 {
			above = true
		}
		for _, i := range []int{0, part} {
			total[i] += s.Weight
			if below {
				left[i] += s.Weight
			}
			if above {
				right[i] += s.Weight
			}
		}
	}
	for i := range busier {
		busier[i] = max(left[i], right[i])
	}
	return busier, total
}

// randomSample has a load of any of the shapes that occur, over testSpan.
func randomSample(t *rapid.T) (sample []Request) {
	keys := rapid.IntRange(1, 40).Draw(t, "keys")
	n := rapid.IntRange(sampledRequestsMin, 400).Draw(t, "requests")
	skew := rapid.Float64Range(0, 3).Draw(t, "skew") // 0: uniform; 1: zipf; 3: one key
	spans := rapid.IntRange(0, 100).Draw(t, "scans in a hundred")
	wide := rapid.IntRange(1, keys).Draw(t, "keys of a scan")
	moving := rapid.Bool().Draw(t, "moving")
	var sum float64
	share := make([]float64, keys)
	for i := range share {
		share[i] = math.Pow(float64(i+1), -skew)
		sum += share[i]
	}
	place := rapid.Permutation(slices.Collect(func(yield func(int) bool) {
		for i := range keys {
			if !yield(i) {
				return
			}
		}
	})).Draw(t, "places")
	key := func(i int) []byte { return []byte{2, 'b', byte(i)} } // each is its own separator
	random := NewSampler(rapid.Uint64().Draw(t, "seed"))
	for i := range n {
		x, k := random.randomFloat()*sum, 0
		for ; k < keys-1 && x > share[k]; k++ {
			x -= share[k]
		}
		k = place[k]
		s := Request{Weight: 1 + random.randomFloat(), Late: i >= n/2}
		if moving {
			k = (k + i*keys/n) % keys
		}
		s.Start = key(k)
		if random.randomFloat()*100 < float64(spans) {
			s.End = key(k + 1 + int(random.randomFloat()*float64(wide)))
		}
		sample = append(sample, s)
	}
	return sample
}

// The key that is found is the best of the good ones. If none is found, none is good.
func TestByLoadFindsTheBest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sample := randomSample(t)
		good := func(busier, total [3]float64) bool {
			for i := range busier {
				if busier[i] > sideShareMax*total[i]+1e-9 {
					return false
				}
			}
			return true
		}
		best := math.Inf(1)
		for _, s := range sample {
			if bytes.Equal(s.Start, testSpan.Start) {
				continue
			}
			if busier, total := sidesOf(sample, s.Start); good(busier, total) {
				best = min(best, busier[0])
			}
		}
		at, refusal := ByLoad(sample, testSpan)
		if (at == nil) != math.IsInf(best, 1) || (refusal == "") != (at != nil) {
			t.Fatalf("at %q, refused: %q; the best one has %v", at, refusal, best)
		}
		if at == nil {
			return
		}
		if bytes.Compare(at, testSpan.Start) <= 0 || !testSpan.Contains(at) {
			t.Fatalf("at %q", at)
		}
		if busier, total := sidesOf(sample, at); !good(busier, total) || busier[0] > best+1e-9 {
			t.Fatalf("at %q: %v of %v, the best one has %v", at, busier, total, best)
		}
	})
}

// If no key has a third of the load, no request spans several keys and nothing moves, there is a
// key. A refusal blames a key only if it has that much.
func TestByLoadAmongManyKeys(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sample := randomSample(t)
		still := slices.Clone(sample)
		for i := range sample {
			sample[i].End = nil
			sample[i].Late = false
			still[i] = sample[i]
			still[i].Late = true
		}
		sample = append(sample, still...)
		shares, total := map[string]float64{}, 0.0
		for _, s := range sample {
			shares[string(s.Start)] += s.Weight
			total += s.Weight
		}
		hottest := 0.0
		for _, w := range shares {
			hottest = max(hottest, w/total)
		}
		at, refusal := ByLoad(sample, testSpan)
		if hottest < 1-sideShareMax && at == nil {
			t.Fatalf("the hottest key has %.2f of the load, and nothing is found: %s", hottest, refusal)
		}
		if at == nil && !strings.HasSuffix(refusal, "% of the load") {
			t.Fatalf("the hottest key has %.2f of the load; %s", hottest, refusal)
		}
	})
}

func TestHotKeys(t *testing.T) {
	sample := slices.Concat(each(300, 'b', 'x'), times(60, "\x02k", ""), times(30, "\x02c", ""), times(4, "\x02d", ""), times(3, "\x02e", ""),
		times(100, "\x02m", "\x02n"), times(10, "\x02f", ""), times(11, "\x02g", ""), times(12, "\x02h", ""))
	for i := range sample {
		sample[i].Weight = 20
	}
	var got []string
	for _, k := range HotKeys(sample, 10) {
		got = append(got, fmt.Sprintf("%s %.0f", shard.FormatKey(k.Key), k.PerSecond))
	}
	if want := []string{"k 120", "c 60", "h 24", "g 22", "f 20"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if got := HotKeys(each(500, 'b', 'x'), 10); len(got) != 0 {
		t.Errorf("of an even load %v", got)
	}
}
