package keycount

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func key(i int) []byte { return fmt.Appendf(nil, "\x02%06d", i) }

func span(start, end int) shard.Span { return shard.Span{Start: key(start), End: key(end)} }

// flips has for each key the revisions at which it was created and deleted, oldest first.
type flips [][]shard.Revision

func (f flips) count(s shard.Span, at shard.Revision) (keys uint64) {
	for i, revisions := range f {
		if upTo, _ := slices.BinarySearch(revisions, at+1); upTo%2 == 1 && s.Contains(key(i)) {
			keys++
		}
	}
	return keys
}

// walk is View.KeyHistories. It reads at most keysMax keys, and flipsMax flips of each.
func (f flips) walk(b *Build, keysMax, flipsMax int) (resume []byte) {
	for i, revisions := range f {
		if len(revisions) == 0 || !b.Span.Contains(key(i)) {
			continue
		}
		if keysMax--; keysMax < 0 {
			return key(i)
		}
		h := storage.KeyHistory{Key: key(i), Live: len(revisions)%2 == 1, Floor: b.Floor}
		for _, rev := range slices.Backward(revisions) {
			if len(h.Flips) == flipsMax {
				h.Floor = max(h.Floor, rev)
			}
			if rev > h.Floor {
				h.Flips = append(h.Flips, rev)
			}
		}
		b.Add(&h)
	}
	return nil
}

// model is an index with the data that it counts.
type model struct {
	index           *Index
	budget          *Budget
	data            flips
	end             int // of the span
	last, threshold shard.Revision

	records records

	build *Build
	view  flips // of the build

	censuses  bool   // count makes them
	endCensus func() // nil unless a walk is under way
}

func newModel(keys, segmentKeys int, bytesMax int64) *model {
	m := &model{budget: NewBudget(bytesMax), data: make(flips, keys), end: keys, records: records{}}
	m.index = New(span(0, keys), segmentKeys, m.budget)
	return m
}

func (m *model) flip(i int, rev shard.Revision) (needsBuild bool) {
	m.data[i] = append(slices.Clip(m.data[i]), rev)
	m.last = max(m.last, rev)
	defer m.index.Save(m.records.put)
	return m.index.Record(key(i), rev, len(m.data[i])%2 == 1)
}

func (m *model) buildAll() {
	for b := m.index.BeginBuild(nil, m.threshold); b != nil; b = m.index.BeginBuild(nil, m.threshold) {
		m.index.EndBuild(b, m.data.walk(b, len(m.data), len(m.data)))
	}
}

// beginCensus walks up to keysMax keys of a gap.
func (m *model) beginCensus(gap shard.Span, at shard.Revision, keysMax int) (end func()) {
	x := m.index
	t := x.BeginCensus(gap, at)
	if t == nil {
		return func() {}
	}
	for i := range m.data {
		if upTo, _ := slices.BinarySearch(m.data[i], at+1); upTo%2 == 0 || !gap.Contains(key(i)) {
			continue
		}
		if keysMax--; keysMax < 0 {
			return func() { x.EndCensus(t, key(i)) }
		}
		t.Add(key(i))
	}
	return func() { x.EndCensus(t, nil) }
}

// count counts as a replica does, and also returns how many keys it had to walk.
func (m *model) count(t rapid.TB, s shard.Span, at shard.Revision) (keys, walked uint64) {
	for bytes.Compare(s.Start, s.End) < 0 {
		indexed, gap := m.index.Count(s, at)
		if keys += indexed; gap == nil {
			break
		}
		if !gap.Valid() || !s.Covers(gap.Span) {
			t.Fatalf("a count of %v has the gap %v", s, gap.Span)
		}
		walked, s.Start = walked+m.data.count(gap.Span, at), gap.End
		if m.censuses {
			m.beginCensus(gap.Span, at, len(m.data))()
		}
	}
	return keys + walked, walked
}

// check compares counts at all retained revisions with the data, and the budget with the memory.
func (m *model) check(t *rapid.T) {
	start := rapid.IntRange(0, m.end-1).Draw(t, "start")
	for _, s := range []shard.Span{span(0, m.end), span(start, rapid.IntRange(start+1, m.end).Draw(t, "end"))} {
		for at := m.threshold; at <= m.last+1; at++ {
			if got, _ := m.count(t, s, at); got != m.data.count(s, at) {
				t.Fatalf("%d keys in %v at revision %d, want %d", got, s, at, m.data.count(s, at))
			}
		}
	}
	if keys, _, ok := m.index.Total(); ok && keys != m.data.count(span(0, m.end), m.last) {
		t.Fatalf("%d keys in total, want %d", keys, m.data.count(span(0, m.end), m.last))
	}
	add, end := m.index.BeginCheck()
	for i, revisions := range m.data[:m.end] {
		if len(revisions)%2 == 1 {
			add(key(i))
		}
	}
	if err := end(); err != nil {
		t.Fatal(err)
	}
	held := 0
	for _, s := range m.index.segments {
		held += s.fixedBytes() + s.listBytes()
	}
	if int64(held) != m.budget.Bytes() || m.budget.bytes.Load() > m.budget.bytesMax {
		t.Fatalf("the index holds %d bytes, and its budget says %d of %d", held, m.budget.Bytes(), m.budget.bytesMax)
	}
}

func TestIndexAgreesWithModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		segmentKeys := rapid.IntRange(1, 24).Draw(t, "segment keys")
		m := newModel(24, segmentKeys, rapid.SampledFrom([]int64{1 << 20, 1500, 500, 200}).Draw(t, "budget"))
		someKey := func(t *rapid.T) int { return rapid.IntRange(0, m.end-1).Draw(t, "key") }
		t.Repeat(map[string]func(*rapid.T){
			"": m.check,
			"batch": func(t *rapid.T) {
				rev := m.last + shard.Revision(rapid.IntRange(1, 2).Draw(t, "step"))
				for _, i := range rapid.SliceOfNDistinct(rapid.IntRange(0, m.end-1), 1, m.end, rapid.ID).Draw(t, "keys") {
					m.flip(i, rev)
				}
			},
			"late part": func(t *rapid.T) {
				i := someKey(t)
				if above := slices.Max(append([]shard.Revision{m.threshold}, m.data[i]...)); above < m.last {
					m.flip(i, shard.Revision(rapid.Uint64Range(uint64(above+1), uint64(m.last)).Draw(t, "revision")))
				}
			},
			"begin or end a build": func(t *rapid.T) {
				switch b := m.build; {
				case b == nil:
					m.build, m.view = m.index.BeginBuild(key(rapid.IntRange(0, 2*m.end).Draw(t, "wanted")), m.threshold), slices.Clone(m.data)
				case rapid.IntRange(0, 9).Draw(t, "outcome") == 9:
					m.build = nil
					m.index.AbandonBuild(b)
				default:
					m.build = nil
					m.index.EndBuild(b, m.view.walk(b, rapid.IntRange(1, 24).Draw(t, "keys read"), rapid.IntRange(0, 9).Draw(t, "flips read")))
				}
			},
			"begin or end a census": func(t *rapid.T) {
				if end := m.endCensus; end != nil {
					m.endCensus = nil
					end()
					return
				}
				age := shard.Revision(rapid.IntRange(0, int(min(m.last, 1))).Draw(t, "age"))
				start, at := someKey(t), max(m.last-age, m.threshold)
				s := span(start, rapid.IntRange(start+1, m.end).Draw(t, "end"))
				if _, gap := m.index.Count(s, at); gap != nil {
					m.endCensus = m.beginCensus(gap.Span, at, rapid.IntRange(4, 24).Draw(t, "keys read"))
				}
			},
			"switch censuses": func(*rapid.T) { m.censuses = !m.censuses },
			"crash": func(t *rapid.T) {
				if err := m.restart(); err != nil {
					t.Fatal(err)
				}
			},
			"save":      m.saveAll,
			"build all": func(*rapid.T) { m.buildAll() },
			"trim": func(t *rapid.T) {
				m.threshold = shard.Revision(rapid.Uint64Range(uint64(m.threshold), uint64(m.last)).Draw(t, "threshold"))
				m.index.Trim(m.threshold, rapid.Bool().Draw(t, "shed"))
			},
			"split": func(t *rapid.T) {
				m.end = max(m.end-rapid.IntRange(0, 2).Draw(t, "keys given away"), 1)
				m.index.Narrow(key(m.end))
			},
		})
		if m.index.Close(); m.budget.Bytes() != 0 || m.budget.censusBytes.Load() != 0 {
			t.Fatalf("a closed index holds %d bytes", m.budget.Bytes())
		}
	})
}

// An index that always reports a gap would agree with the model.
func TestOnlyTheEdgesAreWalked(t *testing.T) {
	const keys, segmentKeys = 1000, 10
	m := newModel(keys, segmentKeys, 1<<20)
	m.buildAll()
	for i := range keys {
		if m.flip(i*7%keys, m.last+1) {
			m.buildAll()
		}
	}
	for _, at := range []shard.Revision{0, 1, keys / 2, keys} {
		if got, walked := m.count(t, span(0, keys), at); got != uint64(at) || walked != 0 {
			t.Errorf("all keys at revision %d: %d, of which %d were walked", at, got, walked)
		}
		if _, walked := m.count(t, span(123, 877), at); walked > 4*segmentKeys {
			t.Errorf("a range at revision %d: %d keys were walked", at, walked)
		}
	}
}

func TestQueueLeavesNoSegmentsBehind(t *testing.T) {
	const keys, length = 2000, 50
	m := newModel(keys, 10, 1<<20)
	for i := range keys {
		if m.flip(i, m.last+1); i >= length {
			m.flip(i-length, m.last+1)
		}
		if i%100 == 0 {
			m.buildAll()
		}
	}
	m.index.Trim(m.last, false)
	if n, bytes := len(m.index.segments), m.budget.Bytes(); n > length/2 || bytes > int64(n*(segmentBytes+len(key(0)))) {
		t.Errorf("%d keys have %d segments of %d bytes", length, n, bytes)
	}
}

func TestFullBudgetKeepsTheNewestChanges(t *testing.T) {
	const keys, bytesMax = 100, 8 << 10
	m := newModel(keys, keys, bytesMax)
	m.buildAll()
	for i := range 100 * keys {
		m.flip(i%keys, m.last+1)
	}
	if _, walked := m.count(t, span(0, keys), m.last-keys-1); walked != 0 || m.budget.Bytes() > bytesMax {
		t.Errorf("a recent count walked %d keys, with %d bytes", walked, m.budget.Bytes())
	}
	if got, walked := m.count(t, span(0, keys), keys); got != keys || walked != keys {
		t.Errorf("an old count: %d keys, of which %d were walked", got, walked)
	}
}

func TestBuildFailsBehindTooManyChanges(t *testing.T) {
	m := newModel(1, 10, 1<<20)
	b := m.index.BeginBuild(nil, 0)
	for rev := range shard.Revision(pendingBytesMax / pendingChangeBytes) {
		m.index.Record(key(0), rev+1, rev%2 == 0)
	}
	m.index.EndBuild(b, nil)
	if _, gap := m.index.Count(span(0, 1), 1); gap == nil || gap.Unbuilt || m.index.NeedsBuild() {
		t.Fatalf("after the failed build: gap %+v, needs a build: %v", gap, m.index.NeedsBuild())
	}
	if m.index.Trim(0, false); !m.index.NeedsBuild() {
		t.Error("no build follows Trim")
	}
}
