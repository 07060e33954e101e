package quota

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/shard"
)

func keysQuota(prefix string, keys uint64) limits.Limit {
	return limits.Limit{Target: limits.Target{Prefix: prefix}, Keys: keys}
}

func newSet(t interface{ Fatal(...any) }, all ...limits.Limit) *limits.Set {
	set, err := limits.NewSet(all...)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func span(start, end string) shard.Span {
	return shard.Span{Start: shard.UserKey([]byte(start)), End: shard.UserKey([]byte(end))}
}

func counted(start, end string, keys uint64) Tally {
	return Tally{Span: span(start, end), Version: 1, Term: 1, Counted: true, Count: Use{Keys: keys}}
}

// since returns the tally with versions written since a count of some age.
func (t Tally) since(versions uint64, age time.Duration) Tally {
	t.Written.Keys, t.Age = versions, age
	return t
}

func (t Tally) in(version, term uint64) Tally {
	t.Version, t.Term = version, term
	return t
}

// The prefix "t" has a quota of 100 keys. Polls are a second apart.
func TestVerdicts(t *testing.T) {
	const old, recent = time.Hour, 500 * time.Millisecond
	type poll struct {
		tallies []Tally
		full    bool
		need    Need
	}
	one := func(t ...Tally) []Tally { return t }
	for _, c := range []struct {
		name    string
		wasFull bool
		polls   []poll
	}{
		{"one key below", false, []poll{{one(counted("t", "tm", 50), counted("tm", "u", 49)), false, NeedNothing}}},
		{"at the quota", false, []poll{{one(counted("tm", "u", 50), counted("t", "tm", 50)), true, NeedNothing}}},
		{"writes below the quota are not urgent", false, []poll{{one(counted("t", "u", 50).since(49, old)), false, NeedLater}}},
		{"overwrites fill nothing", false, []poll{
			{one(counted("t", "u", 50).since(1e6, old)), false, NeedNow},
			{one(counted("t", "u", 50).since(1e6, recent)), false, NeedSoon},
			{one(counted("t", "u", 50)), false, NeedNothing}}},
		{"a count fills while writes go on", false, []poll{
			{one(counted("t", "u", 50).since(60, old)), false, NeedNow},
			{one(counted("t", "u", 110).since(60, recent)), true, NeedSoon}}},
		{"the keys of an old count may be gone", false, []poll{
			{one(counted("t", "tm", 90).since(90, old), counted("tm", "u", 90)), false, NeedNow},
			{one(counted("t", "tm", 90).since(90, old), counted("tm", "u", 90)), false, NeedSoon},
			{one(counted("t", "tm", 0), counted("tm", "u", 90)), false, NeedNothing}}},
		{"a part of the shards can fill", false, []poll{{one(counted("t", "tm", 100)), true, NeedLater}}},
		{"a part of the shards cannot free", true, []poll{
			{one(counted("t", "tm", 1)), true, NeedLater},
			{one(counted("tm", "u", 1)), true, NeedLater},
			{one(counted("t", "tc", 1), counted("tm", "u", 1)), true, NeedLater},
			{nil, true, NeedLater},
			{one(counted("t", "tm", 1), Tally{Span: span("tm", "u")}), true, NeedSoon},
			{one(counted("t", "tm", 1), counted("tm", "u", 1)), false, NeedNothing}}},
		{"an old count cannot free", true, []poll{
			{one(counted("t", "u", 10).since(500, old)), true, NeedNow},
			{one(counted("t", "u", 99).since(500, recent)), false, NeedSoon}}},
		{"a deposed leader does not count", false, []poll{
			{one(counted("t", "u", 100).in(1, 1), counted("t", "u", 60).in(1, 2)), false, NeedNothing},
			{one(counted("t", "u", 60).in(1, 2), counted("t", "u", 100).in(1, 1)), false, NeedNothing}}},
		{"both sides of a split", false, []poll{{one(counted("t", "u", 80).in(1, 9), counted("tm", "u", 40).in(2, 1)), false, NeedLater}}},
		{"both sides of a merge", false, []poll{{one(counted("t", "u", 80).in(3, 1), counted("tm", "u", 40).in(2, 9)), false, NeedNothing}}},
		{"keys beside the prefix do not count", false, []poll{{one(counted("a", "t", 500), counted("t", "tm", 1), counted("tm", "z", 500)), false, NeedLater}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var l Ledger
			l.SetLimits(newSet(t, keysQuota("t", 100)))
			var record []Full
			if c.wasFull {
				record = []Full{{"t", Use{Keys: 100}, 0}}
			}
			for i, p := range c.polls {
				need := l.Update(time.Duration(i)*time.Second, p.tallies)
				if record, _ = l.Decide(record); (len(record) == 1) != p.full || need != p.need {
					t.Fatalf("poll %d: full prefixes %v, need %d; want full %v, need %d", i, record, need, p.full, p.need)
				}
			}
		})
	}
}

func TestRecordChangesRarely(t *testing.T) {
	var l Ledger
	var record []Full
	decide := func(what string, wantChanged bool, want ...Full) {
		t.Helper()
		var changed bool
		if record, changed = l.Decide(record); changed != wantChanged || !slices.Equal(record, want) {
			t.Fatalf("%s: %v, changed: %v", what, record, changed)
		}
	}
	l.SetLimits(newSet(t, keysQuota("t", 100)))
	l.Update(0, []Tally{counted("t", "u", 300)})
	decide("filled", true, Full{"t", Use{Keys: 300}, 0})
	l.Update(time.Second, []Tally{counted("t", "u", 250).since(10, 0)})
	decide("during deletes", false, Full{"t", Use{Keys: 300}, 0})
	l.Update(2*time.Second, []Tally{counted("t", "u", 200)})
	decide("after them", true, Full{"t", Use{Keys: 200}, 0})

	l.SetLimits(newSet(t, keysQuota("t", 150)))
	decide("raised a little", false, Full{"t", Use{Keys: 200}, 0})
	if b := l.Balances()[0]; !b.Known || b.Use.Keys != 200 || b.Limit.Keys != 150 {
		t.Errorf("after a change of the limit: %+v", b)
	}
	l.SetLimits(newSet(t, keysQuota("t", 201)))
	decide("raised above the use, without a count", true)
	record = []Full{{"t", Use{Keys: 300}, 0}}
	l.SetLimits(newSet(t, limits.Limit{Target: limits.Target{Prefix: "t"}, Rate: 5}))
	decide("only a rate is left", true)
}

// Nested prefixes, any shards and any keys: the balances are those of a plain count, and only the segments of full prefixes are urgent.
func TestBalancesMatchTheKeys(t *testing.T) {
	name := rapid.Map(rapid.SliceOfN(rapid.SampledFrom([]byte{0, 'a', 'b', 0xff}), 1, 3), func(b []byte) string { return string(b) })
	rapid.Check(t, func(t *rapid.T) {
		var all []limits.Limit
		for _, prefix := range rapid.SliceOfNDistinct(name, 1, 6, rapid.ID).Draw(t, "prefixes") {
			all = append(all, keysQuota(prefix, rapid.Uint64Range(1, 5).Draw(t, "quota")))
		}
		keys := rapid.SliceOfNDistinct(name, 0, 30, rapid.ID).Draw(t, "keys")
		starts := append(rapid.SliceOfNDistinct(name, 0, 5, rapid.ID).Draw(t, "borders"), "")
		slices.Sort(starts)
		var l Ledger
		l.SetLimits(newSet(t, all...))
		var tallies []Tally
		for i, start := range starts {
			own := shard.Span{Start: shard.UserKey([]byte(start)), End: shard.UserSpan().End}
			if i+1 < len(starts) {
				own.End = shard.UserKey([]byte(starts[i+1]))
			}
			for _, s := range Overlapping(l.Segments(), own) {
				tally := Tally{Span: shard.Span{Start: shard.MaxKey(own.Start, s.Span.Start), End: shard.MinKey(own.End, s.Span.End)}, Counted: true}
				for _, key := range keys {
					if tally.Span.Contains(shard.UserKey([]byte(key))) {
						tally.Count.Keys++
					}
				}
				tallies = append(tallies, tally)
			}
		}
		l.Update(0, rapid.Permutation(tallies).Draw(t, "order"))
		var fullPrefixes []string
		for _, b := range l.Balances() {
			want := uint64(len(slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !strings.HasPrefix(key, b.Limit.Prefix) })))
			if !b.Exact || b.Use.Keys != want {
				t.Fatalf("%+v, want %d keys", b, want)
			}
			if want >= b.Limit.Keys {
				fullPrefixes = append(fullPrefixes, b.Limit.Prefix)
			}
		}
		record, _ := l.Decide(nil)
		guard, key := NewGuard(newSet(t, all...), record), name.Draw(t, "put")
		want := slices.ContainsFunc(fullPrefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
		if err := guard.Check(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte(key))}); (err != nil) != want {
			t.Fatalf("a put of %q gets %v, and %q are full", key, err, fullPrefixes)
		}
		if s := Overlapping(l.Segments(), span(key, key+"\x00")); (len(s) == 1 && s[0].Urgent) != want {
			t.Fatalf("the segment of %q is %v, and %q are full", key, s, fullPrefixes)
		}
	})
}

func BenchmarkUpdate(b *testing.B) {
	var all []limits.Limit
	var tallies []Tally
	for i := range limits.CountMax {
		prefix := fmt.Sprintf("tenant/%04d/", i)
		all = append(all, keysQuota(prefix, 100))
		for k := range 10 {
			tallies = append(tallies, counted(fmt.Sprint(prefix, k), fmt.Sprint(prefix, k, ":"), 1))
		}
	}
	var l Ledger
	l.SetLimits(newSet(b, all...))
	for b.Loop() {
		l.Update(0, slices.Clone(tallies))
		l.Segments()
	}
}
