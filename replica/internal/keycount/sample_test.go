package keycount

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/storage"
)

// buildSized builds an index of keys with these sizes. meanwhile runs after the view of the first build was opened.
func buildSized(x *Index, sizes []int, meanwhile func()) {
	b, view := x.BeginBuild(nil, 0), slices.Clone(sizes)
	meanwhile()
	for i, size := range view {
		b.Add(&storage.KeyHistory{Key: key(i), Live: size > 0, Bytes: size})
	}
	x.EndBuild(b, nil)
}

func TestSamplesFollowWrites(t *testing.T) {
	const keys = 100_000
	random := rand.New(rand.NewPCG(1, 2))
	shapes := []struct {
		name string
		size func() int
	}{
		{"one size", func() int { return 100 }},
		{"a few huge values", func() int { return 100 + (4<<20)*(random.IntN(5000)/4999) }},
		{"lognormal", func() int { return 20 + int(200*math.Exp(1.5*random.NormFloat64())) }},
		{"large", func() int { return 4096 + random.IntN(4096) }},
		{"most are deleted", func() int { return (20 + random.IntN(50)) * (random.IntN(4) / 3) }},
	}
	budget, sizes := NewBudget(16<<20), make([]int, keys)
	x := New(span(0, keys), 2048, budget)
	write := func(size func() int) {
		for i, old := range sizes {
			if sizes[i] = size(); (old > 0) != (sizes[i] > 0) {
				x.Record(key(i), 1, old == 0)
			}
			x.RecordSize(key(i), sizes[i])
		}
	}
	for i := range sizes {
		sizes[i] = shapes[1].size()
	}
	for k, shape := range shapes {
		if k == 0 {
			buildSized(x, sizes, func() { write(shape.size) }) // too many: it fails
			x.Trim(0, false)
			buildSized(x, sizes, func() { sizes[7] = 4 << 20; x.RecordSize(key(7), sizes[7]) })
		} else {
			write(shape.size)
		}
		x.Trim(1, false)
		pieces, gap := x.Outline(nil, span(0, keys), 1, keys)
		var got, want float64
		for _, p := range pieces {
			got += float64(p.Bytes)
		}
		for i, size := range sizes {
			s := x.segments[x.find(key(i))].sizes
			e := newEntry(key(i), size)
			if at, found := s.search(e.hash); s.holds(e) != (found && s.entries[at] == e) || found && !s.holds(e) {
				t.Fatalf("%s: key %d of %d bytes is in the sample: %v", shape.name, i, size, found)
			}
			want += float64(size)
		}
		if gap != nil || math.Abs(got-want) > 0.05*want {
			t.Errorf("%s: %.0f bytes, want %.0f; gap %v", shape.name, got, want, gap)
		}
	}
	if x.Close(); budget.sampleBytes.Load() != 0 {
		t.Errorf("a closed index has %d bytes of samples", budget.sampleBytes.Load())
	}
}

func TestSamplesGetThinnerWithoutMemory(t *testing.T) {
	const keys, bytesMax = 100_000, 8 << 10
	budget := NewBudget(bytesMax)
	x := New(span(0, keys), 2048, budget)
	buildSized(x, slices.Repeat([]int{300}, keys), func() {})
	pieces, _ := x.Outline(nil, span(0, keys), 1, keys)
	for _, p := range pieces {
		if p.Bytes != 300*p.Keys {
			t.Errorf("%+v", p)
		}
	}
	if held := budget.sampleBytes.Load(); len(pieces) != 49 || held > bytesMax+49*(sampleBytes+entriesMin*entryBytes) {
		t.Errorf("%d pieces have samples of %d bytes", len(pieces), held)
	}
}
