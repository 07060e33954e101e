package limits

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func ofPrefix(prefix string, keys uint64) Limit {
	return Limit{Target: Target{Prefix: prefix}, Keys: keys}
}

func ofUser(name string, rate uint64) Limit { return Limit{Target: Target{User: name}, Rate: rate} }

func mustSet(t testing.TB, limits ...Limit) *Set {
	t.Helper()
	s, err := NewSet(limits...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func decode(b []byte) (*Set, error) {
	r := codec.NewReader(b)
	s := ReadSet(&r)
	return s, r.Done()
}

func TestSetIsOrderedAndImmutable(t *testing.T) {
	s := mustSet(t, ofUser("b", 1), ofPrefix("b", 2), ofPrefix("a/x", 3), ofUser("a", 4), ofPrefix("a/", 5), ofPrefix("b", 6))
	changed, _ := s.With(ofPrefix("a/", 7))
	smaller := s.Without(Target{Prefix: "b"})
	prefixes, users := []Limit{ofPrefix("a/", 5), ofPrefix("a/x", 3), ofPrefix("b", 6)}, []Limit{ofUser("a", 4), ofUser("b", 1)}
	if !slices.Equal(s.Prefixes(), prefixes) || !slices.Equal(s.Users(), users) {
		t.Errorf("the set has %#v", s.All())
	}
	if l, _ := changed.Find(Target{Prefix: "a/"}); l.Keys != 7 || changed.Equal(s) {
		t.Errorf("the changed set has %#v", changed.All())
	}
	if !slices.Equal(smaller.Prefixes(), prefixes[:2]) || !slices.Equal(smaller.Users(), users) {
		t.Errorf("the smaller set has %#v", smaller.All())
	}
	for _, l := range s.All() {
		s = s.Without(l.Target)
	}
	if _, found := s.Find(Target{User: "a"}); s != nil || found || len(s.Users())+len(s.Borders()) > 0 {
		t.Errorf("the empty set is %#v", s)
	}
}

// A decoder refuses what a writer would.
func TestInvalidLimits(t *testing.T) {
	for says, l := range map[string]Limit{
		"needs a prefix":           {Rate: 1},
		"not for both":             {Target: Target{"a", "b"}, Rate: 1},
		"the most is 1,024":        ofPrefix(strings.Repeat("a", PrefixBytesMax+1), 1),
		"at most 255 bytes":        ofUser(strings.Repeat("a", 256), 1),
		"must be UTF-8":            ofUser("\xff", 1),
		"can only be a rate":       {Target: Target{User: "a"}, Bytes: 1, Rate: 1},
		"limit remove 'a b'":       ofPrefix("a b", 0),
		"more keys or bytes":       ofPrefix("a", QuotaMax+1),
		"the most is 1,000,000,00": ofUser("a", RateMax+1),
	} {
		if _, err := NewSet(l); !errors.As(err, new(*shard.InvalidError)) || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
		if _, err := decode(AppendSet(nil, &Set{all: []Limit{l}})); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: decoding returns %v", says, err)
		}
	}
	for _, all := range [][]Limit{{ofPrefix("b", 1), ofPrefix("a", 1)}, {ofUser("a", 1), ofPrefix("a", 1)}, {ofUser("a", 1), ofUser("a", 2)}} {
		if _, err := decode(AppendSet(nil, &Set{all: all})); err == nil {
			t.Errorf("%v is decoded", all)
		}
	}
}

func TestLargestSet(t *testing.T) {
	var all []Limit
	for i := range CountMax {
		all = append(all, Limit{Target{Prefix: fmt.Sprintf("%0*d", PrefixBytesMax, i)}, QuotaMax, QuotaMax, RateMax})
	}
	s := mustSet(t, all...)
	if _, err := s.With(ofPrefix(all[0].Prefix, 1)); err != nil {
		t.Errorf("a full set refuses a change: %v", err)
	}
	if _, err := s.With(ofUser("a", 1)); err == nil || !strings.Contains(err.Error(), "at most 1,000 limits") {
		t.Errorf("one more: %v", err)
	}
	b := AppendSet(nil, s)
	if got, err := decode(b); !got.Equal(s) || len(b) > shard.ValueBytesMax/2 { // a compare-and-put has two
		t.Errorf("%d bytes, %v", len(b), err)
	}
	if _, err := decode(AppendSet(nil, &Set{all: append(all, ofUser("a", 1))})); err == nil {
		t.Error("too many limits are decoded")
	}
}

func TestBorders(t *testing.T) {
	for prefix, want := range map[string]string{"a/": `a/ a0`, "a\xff\xff": `a\xff\xff b`, "\xff\xff": `\xff\xff`, "\x00": `\x00 \x01`, "": ""} {
		var got []string
		for _, key := range (Target{Prefix: prefix}).Borders() {
			got = append(got, shard.FormatKey(key))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q has the borders %s, want %s", prefix, got, want)
		}
	}
	if span := (Target{Prefix: "\xff"}).Span(); !span.Valid() || !bytes.Equal(span.End, shard.UserSpan().End) {
		t.Errorf("the last prefix has the span %q", span)
	}
	got := mustSet(t, ofPrefix("a", 1), ofPrefix("b", 1), ofUser("u", 1)).Borders()
	if want := (map[string]Target{"\x02a": {Prefix: "a"}, "\x02b": {Prefix: "a"}, "\x02c": {Prefix: "b"}}); !maps.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestTargetAsText(t *testing.T) {
	for target, want := range map[Target][2]string{
		{Prefix: "/a/"}:         {`prefix "/a/"`, `/a/`},
		{Prefix: "-x"}:          {`prefix "-x"`, `'\x2dx'`},
		{Prefix: "it's $a\x1b"}: {`prefix "it's $a\x1b"`, `'it'\''s $a\x1b'`},
		{User: "a b\n"}:         {`user "a b\x0a"`, `--for-user 'a b\x0a'`},
	} {
		if got := [2]string{target.String(), target.Argument()}; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func sampleSet(t testing.TB) *Set {
	return mustSet(t, Limit{Target{Prefix: "a/"}, 1000, 1 << 30, 300}, ofPrefix("\xff\x00", 1), ofUser("ann", 5))
}

func TestFormatOfSet(t *testing.T) {
	s := goldentest.NewSamples(t, "v7_limits", *update)
	for i, set := range []*Set{nil, sampleSet(t)} {
		if got, err := decode(s.Bytes([]string{"no limits", "two prefixes and a user"}[i], AppendSet(nil, set))); !got.Equal(set) || err != nil {
			t.Errorf("decoded %v, %v", got.All(), err)
		}
	}
	s.Text("bounds", "%d limits, %d bytes of a prefix, %d keys or bytes, %d requests", CountMax, PrefixBytesMax, QuotaMax, RateMax)
	s.Check()
}

func FuzzSet(f *testing.F) {
	f.Add(AppendSet(nil, sampleSet(f)))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decode(b)
		if err != nil {
			return
		}
		if again, err := decode(AppendSet(nil, mustSet(t, s.All()...))); !again.Equal(s) || err != nil {
			t.Errorf("%v becomes %v, %v", s.All(), again.All(), err)
		}
	})
}
