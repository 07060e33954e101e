package splitkey

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"testing"

	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

// fakeSpan is the keys of a prefix, and the boundaries of its shards.
type fakeSpan struct {
	keys       [][]byte
	sizes      []int
	boundaries []Boundary
	walkedKeys int
}

var fakePrefix = shard.Span{Start: []byte("\x02p/"), End: []byte("\x02p0")}

func newFakeSpan(keys int, size func(i int) int) *fakeSpan {
	f := &fakeSpan{}
	for i := range keys {
		f.keys, f.sizes = append(f.keys, fmt.Appendf(nil, "\x02p/%07d/secret", 7*i)), append(f.sizes, size(i))
	}
	return f
}

func (f *fakeSpan) index(key []byte) int {
	return sort.Search(len(f.keys), func(i int) bool { return bytes.Compare(f.keys[i], key) >= 0 })
}

func (f *fakeSpan) sizeOf(span shard.Span) (s usage.Size) {
	for _, size := range f.sizes[f.index(span.Start):f.index(span.End)] {
		s.Keys, s.Bytes = s.Keys+1, s.Bytes+uint64(size)
	}
	return s
}

// split adds a boundary, and reports whether that has changed anything.
func (f *fakeSpan) split(key []byte, kept bool) bool {
	i, found := slices.BinarySearchFunc(f.boundaries, key, func(b Boundary, key []byte) int {
		return bytes.Compare(b.Key, key)
	})
	if !found {
		f.boundaries = slices.Insert(f.boundaries, i, Boundary{Key: key})
	}
	wasKept := f.boundaries[i].Kept
	f.boundaries[i].Kept = wasKept || kept
	return !found || (kept && !wasKept)
}

// outline has segments of 500 keys, whose bytes have a standard error of 10 %.
func (f *fakeSpan) outline(random *rand.Rand) (pieces []usage.Piece) {
	bounds := [][]byte{fakePrefix.Start, fakePrefix.End}
	for i := 500; i < len(f.keys); i += 500 {
		bounds = append(bounds, f.keys[i])
	}
	for _, b := range f.boundaries {
		bounds = append(bounds, b.Key)
	}
	slices.SortFunc(bounds, bytes.Compare)
	for i := 1; i < len(bounds); i++ {
		p := usage.Piece{Span: shard.Span{Start: bounds[i-1], End: bounds[i]}}
		if p.Size = f.sizeOf(p.Span); p.Keys > 0 {
			p.Deviation = p.Bytes / 10
			p.Bytes = uint64(float64(p.Bytes) + random.NormFloat64()*float64(p.Deviation))
			pieces = append(pieces, p)
		}
	}
	return pieces
}

func (f *fakeSpan) walk(spans []shard.Span, pieceBytes uint64) (walked [][]usage.Piece, _ error) {
	for _, span := range spans {
		pieces := []usage.Piece{{Span: span}}
		for i, end := f.index(span.Start), f.index(span.End); i < end; i++ {
			if p := &pieces[len(pieces)-1]; p.EndsBefore(f.keys[i], f.sizes[i], pieceBytes) {
				p.End = f.keys[i]
				pieces = append(pieces, usage.Piece{Span: shard.Span{Start: f.keys[i], End: span.End}})
			}
			p := &pieces[len(pieces)-1]
			p.Keys, p.Bytes = p.Keys+1, p.Bytes+uint64(f.sizes[i])
			f.walkedKeys++
		}
		walked = append(walked, pieces)
	}
	return walked, nil
}

// divide splits the span, and returns the true bytes of the parts. It fails if a repetition would change anything.
func (f *fakeSpan) divide(t *testing.T, random *rand.Rand, n int) (sizes []uint64) {
	t.Helper()
	for run := range 2 {
		d := Division{Span: fakePrefix, Parts: n, Boundaries: slices.Clone(f.boundaries), Outline: f.outline(random),
			Walk: f.walk}
		parts, err := d.Divide()
		if err != nil {
			t.Fatal(err)
		}
		for i, p := range parts {
			if i > 0 && f.split(p.Start, true) && run > 0 {
				t.Fatalf("the second run splits at %q", p.Start)
			}
			if bytes.Contains(p.Start, []byte("secret")) {
				t.Errorf("a part starts at the key %q", p.Start)
			}
			if run == 0 {
				sizes = append(sizes, f.sizeOf(p.Span).Bytes)
			}
		}
	}
	return sizes
}

func TestDivisionIsEvenAndCanBeRepeated(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		keys, n := 10_000, 1+random.IntN(64)
		f := newFakeSpan(keys, []func(int) int{
			func(int) int { return 100 },
			func(i int) int { return 20 + i*i/keys },
			func(i int) int { return 20 + 100_000*(i/(keys-300)) },
			func(int) int { return 20 + 50_000*(random.IntN(20)/19) },
		}[seed%4])
		for range random.IntN(1 << random.IntN(8)) {
			key := f.keys[random.IntN(keys)]
			f.split(key[:len(key)-len("secret")], len(f.boundaries) < n-2 && random.IntN(2) == 0)
		}
		if sizes := f.divide(t, random, n); len(sizes) != n || slices.Max(sizes) > 2*slices.Min(sizes) {
			t.Errorf("seed %d: %d parts are %v", seed, n, sizes)
		}
	}
}

func TestDivisionOfFewOrLargeKeysCanBeRepeated(t *testing.T) {
	for seed := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := newFakeSpan(1+random.IntN(30), func(int) int { return 20 << random.IntN(12) })
		if sizes := f.divide(t, random, 2+random.IntN(40)); slices.Min(sizes) == 0 {
			t.Errorf("seed %d: the parts are %v", seed, sizes)
		}
	}
	random := rand.New(rand.NewPCG(1, 0))
	for _, keys := range []int{0, 1, 2, 10, 64} {
		if sizes := newFakeSpan(keys, func(int) int { return 100 }).divide(t, random, 64); len(sizes) != keys {
			t.Errorf("%d keys have the parts %v", keys, sizes)
		}
	}
}

func TestDivisionUsesTheBoundariesThatExist(t *testing.T) {
	f := newFakeSpan(10_000, func(int) int { return 100 })
	for _, i := range []int{1234, 3000, 5555, 8100} {
		f.split(f.keys[i][:10], false)
	}
	if f.divide(t, rand.New(rand.NewPCG(1, 0)), 32); len(f.boundaries) != 31 {
		t.Errorf("32 parts have %d shards", len(f.boundaries)+1)
	}
}

func TestDivisionWalksFewOfManyKeys(t *testing.T) {
	f := newFakeSpan(100_000, func(int) int { return 100 })
	if f.divide(t, rand.New(rand.NewPCG(1, 0)), 8); f.walkedKeys > 10_000 {
		t.Errorf("%d keys were walked", f.walkedKeys)
	}
}
