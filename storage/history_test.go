package storage

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// writeRandomHistory writes values, tombstones and markers, and returns their events in order. They end up in
// several tables of many blocks, and in the memtable. Some revisions arrive late, like those of transactions.
func writeRandomHistory(t *testing.T, e *Engine, random *rand.Rand, last shard.Revision) (events []shard.Event) {
	values := map[int]*shard.Event{}
	late := e.NewBatch()
	for rev := shard.Revision(1); rev <= last; rev++ {
		commit(t, e, func(b *Batch) {
			if rev%17 == 0 {
				b = late
			}
			for _, n := range random.Perm(3 + random.IntN(7))[:3] {
				key, previous := userKey(fmt.Sprint(n)), values[n]
				h, value := VersionHeader{}, []byte(nil)
				switch kind := random.IntN(6); {
				case kind < 2 && previous == nil:
					h.Tombstone, h.Marker = true, kind == 0
				case kind == 0:
					h.Marker, h.ValueRevision = true, previous.Revision
				case kind == 1:
					h.Tombstone, h.Version, values[n] = true, 1, nil
				default:
					if previous != nil {
						h.KeyMeta = previous.KeyMeta
					}
					h.KeyMeta, value = h.AfterPut(rev, shard.LeaseID(kind%2)), bytes.Repeat([]byte{byte(rev)}, random.IntN(2000))
					values[n] = new(h.Event(key, rev, value))
				}
				if b.PutVersion(key, rev, h, value); values[n] != previous {
					events = append(events, h.Event(key, rev, value))
					events[len(events)-1].Previous = previous
				}
			}
		})
		if rev%90 == 0 {
			must(e.db.Flush())
		}
	}
	must(e.Commit(late))
	slices.SortFunc(events, shard.CompareEvents)
	return events
}

func TestHistoryHasExactlyTheEvents(t *testing.T) {
	const last = 300
	e, random := open(t, Config{}), rand.New(rand.NewPCG(1, 0))
	all := writeRandomHistory(t, e, random, last)
	t.Run("from the last writes", func(t *testing.T) { checkHistories(t, e, random, all, last) })
	e.dead.forget(shard.UserSpan(), 0)
	t.Run("from the span", func(t *testing.T) { checkHistories(t, e, random, all, last) })
}

func checkHistories(t *testing.T, e *Engine, random *rand.Rand, all []shard.Event, last shard.Revision) {
	v := e.NewView()
	defer v.Close()
	for from := shard.Revision(1); from <= last; from++ {
		span, upTo := userSpan(fmt.Sprint(random.IntN(4)), fmt.Sprint(4+random.IntN(6))), from+shard.Revision(random.IntN(1<<random.IntN(9)))
		flags, bytesMax, sizeMax := shard.WatchFlags(random.IntN(6)), 1<<random.IntN(15), 1<<random.IntN(19)
		var got, want []byte
		for _, x := range all {
			if x.Revision >= from && x.Revision <= upTo && span.Contains(x.Key) && flags.Selects(&x) {
				want = shard.AppendEvent(want, &x, flags)
			}
		}
		for next := (shard.EventPosition{Revision: from}); next.Revision <= upTo; {
			h, err := v.ListHistory(span, next, upTo, bytesMax)
			if err != nil || h.End.Compare(next) <= 0 || h.Bytes > bytesMax && h.Len() > 1 {
				t.Fatalf("from %v with %d bytes: %+v, %v", next, bytesMax, h, err)
			}
			for next = h.End; h.Len() > 0; {
				events, n, err := v.ReadEvents(h, flags, 1<<random.IntN(12), sizeMax)
				if err != nil || n == 0 {
					t.Fatal(n, err)
				}
				size := 0
				for _, x := range events {
					if size >= sizeMax {
						t.Fatalf("a page goes on after %d of %d bytes", size, sizeMax)
					}
					got, size = shard.AppendEvent(got, &x, shard.WatchPrevious), size+x.Size(flags)
				}
				h = h.From(n)
			}
		}
		if !bytes.Equal(got, want) {
			t.Fatalf("%v from %d to %d, flags %b: %d bytes of events differ from the %d that were written", span, from, upTo, flags, len(got), len(want))
		}
	}
}

func TestHistoryListKeepsKeysWithAndWithoutCommonPrefixes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	var want []shard.EventPosition
	for i := range 1000 {
		key := fmt.Appendf(bytes.Repeat([]byte("p"), 100*random.IntN(3)), "%b", random.IntN(200))
		want = append(want, shard.EventPosition{Revision: shard.Revision(1 + i), Key: key})
	}
	var list historyBuilder
	for _, p := range slices.SortedFunc(slices.Values(want), func(a, b shard.EventPosition) int { return bytes.Compare(a.Key, b.Key) }) {
		list.add(p)
	}
	list.shorten()
	h := list.finish()
	if h.Len() < 600 || h.Len() > 900 || h.Bytes > 40*h.Len() {
		t.Fatalf("%d positions of 1,000 are left, in %d bytes", h.Len(), h.Bytes)
	}
	for i, p := range want[:h.Len()+1] { // the last one is End
		if got := h.From(i).First(); got.Compare(p) != 0 {
			t.Fatalf("position %d is %q at %d, want %q at %d", i, got.Key, got.Revision, p.Key, p.Revision)
		}
	}
}

func TestHistorySkipsTablesOfOtherRevisions(t *testing.T) {
	e := open(t, Config{})
	commit(t, e, func(b *Batch) { stageLeased(b, "k", 5, 0) })
	must(e.db.Flush())
	v := e.NewView()
	defer v.Close()
	for _, rev := range []shard.Revision{4, 5, 6} {
		narrow := v.between(rev, rev, false)
		if seen := narrow.it.First(); seen != (rev == 5) {
			t.Errorf("a view of revision %d sees revision 5: %v", rev, seen)
		}
		must(narrow.Close())
	}
}

func TestHistoryHasTheTombstoneThatReplacesAMarker(t *testing.T) {
	e, key := open(t, Config{}), userKey("a")
	commit(t, e, func(b *Batch) {
		b.PutVersion(key, 2, VersionHeader{KeyMeta: shard.KeyMeta{}.AfterPut(2, 0)}, nil)
		b.PutVersion(key, 3, VersionHeader{Marker: true, ValueRevision: 2}, nil)
	})
	must(e.db.Flush())
	commit(t, e, func(b *Batch) {
		b.PutVersion(key, 3, VersionHeader{Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}}, nil)
	})
	v := e.NewView()
	defer v.Close()
	h, err := v.ListHistory(shard.UserSpan(), shard.EventPosition{Revision: 3}, 3, 1<<10)
	must(err)
	if events, _, err := v.ReadEvents(h, 0, 10, 1<<10); err != nil || len(events) != 1 || !events[0].Deleted() {
		t.Errorf("events %+v: %v", events, err)
	}
}
