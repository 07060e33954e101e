package keycount

import (
	"math/rand/v2"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func newCountedModel(keys int, bytesMax int64) *model {
	m := newModel(keys, 2*keys, bytesMax)
	m.buildAll()
	for i := range keys {
		m.flip(i, m.last+1)
	}
	m.censuses = true
	return m
}

// The censuses of TestIndexAgreesWithModel are few and short-lived.
func TestCensusesAgreeWithModel(t *testing.T) {
	const keys = 100
	for seed := range uint64(20) {
		random, m := rand.New(rand.NewPCG(seed, 0)), newCountedModel(keys, 1<<20)
		someSpan := func() shard.Span {
			start := random.IntN(keys)
			return span(start, start+1+random.IntN(keys-start))
		}
		for range 300 {
			end := m.beginCensus(someSpan(), m.last-shard.Revision(random.IntN(2)), random.IntN(keys))
			for range random.IntN(4) {
				m.flip(random.IntN(keys), m.last+1)
			}
			end()
			for range random.IntN(2) * random.IntN(censusChangesMax) {
				m.flip(random.IntN(keys), m.last+1)
			}
			s, at := someSpan(), m.last-shard.Revision(random.IntN(2)*random.IntN(keys))
			if got, _ := m.count(t, s, at); got != m.data.count(s, at) {
				t.Fatalf("seed %d: %d keys in %v at revision %d, want %d", seed, got, s, at, m.data.count(s, at))
			}
		}
	}
}

func TestCensusOutlastsChangesUntilAnIntervalGrows(t *testing.T) {
	const keys, filled = 2000, 1000
	m := newModel(keys, 2048, 1<<20)
	m.buildAll()
	for i := range filled {
		m.flip(i, m.last+1)
	}
	m.censuses = true
	m.count(t, span(10, keys-1), m.last)
	for i := range 10 * censusChangesMax {
		m.flip(i/2*7%filled, m.last+1)
		s, at := span(10+i%50, keys-1), m.last-shard.Revision(min(i, 30))
		if got, walked := m.count(t, s, at); got != m.data.count(s, at) || walked > 16 {
			t.Fatalf("after %d changes: %d keys, %d walked; want %d", i, got, walked, m.data.count(s, at))
		}
	}
	for i := filled; i < keys; i++ { // a queue
		m.flip(i, m.last+1)
	}
	m.count(t, span(10, keys-1), m.last)
	if _, walked := m.count(t, span(10, keys-100), m.last); walked > 16 {
		t.Errorf("%d keys of the last interval were walked", walked)
	}
}

func TestUnusedCensusesMakeRoom(t *testing.T) {
	const keys, bytesMax = 1000, 12 << 10
	m := newCountedModel(keys, bytesMax)
	isCounted := func(s shard.Span) bool {
		m.count(t, s, m.last)
		_, walked := m.count(t, s, m.last)
		return walked == 0
	}
	if !isCounted(span(1, 200)) || isCounted(span(500, 700)) || m.budget.censusBytes.Load() > bytesMax/4 {
		t.Fatalf("%d censuses have %d bytes", len(m.index.censuses), m.budget.censusBytes.Load())
	}
	m.index.Trim(0, false)
	if m.index.Trim(0, false); !isCounted(span(500, 700)) {
		t.Error("an unused census has kept the memory")
	}
}
