package catalog

import (
	"errors"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/access/quota"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var someFullPrefixes = FullPrefixes{Sequence: 300, Prefixes: []quota.Full{{Prefix: "a/", Use: quota.Use{Keys: 1000, Bytes: 1 << 30}}, {Prefix: "a/\xff"}}}

func TestLateWriteReplacesNoFullPrefixes(t *testing.T) {
	h := newFixture(t)
	replace := func(sequence uint64, prefixes []quota.Full, want FullPrefixes) {
		t.Helper()
		got, err := await(h, func(done func(FullPrefixes, error)) { h.ReplaceFullPrefixes(sequence, prefixes, done) })
		read, readErr := await(h, h.ReadFullPrefixes)
		if err != nil || readErr != nil || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(read, want) {
			t.Errorf("replacing %d: %v, %v, then %v, %v; want %v", sequence, got, err, read, readErr, want)
		}
	}
	some := someFullPrefixes.Prefixes
	replace(1, some, FullPrefixes{})
	replace(0, some, FullPrefixes{1, some})
	replace(1, nil, FullPrefixes{Sequence: 2})
	replace(1, some, FullPrefixes{Sequence: 2})
}

func TestFormatOfFullPrefixes(t *testing.T) {
	s := goldentest.NewSamples(t, "v7_full_prefixes", *update)
	s.Bytes("key", fullPrefixesKey())
	if got, err := decodeFullPrefixes(s.Bytes("two prefixes", appendFullPrefixes(nil, someFullPrefixes))); !reflect.DeepEqual(got, someFullPrefixes) || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
	unordered := FullPrefixes{Sequence: 1, Prefixes: []quota.Full{{Prefix: "b"}, {Prefix: "a"}}}
	if _, err := decodeFullPrefixes(appendFullPrefixes(nil, unordered)); !errors.Is(err, shard.ErrMalformed) {
		t.Errorf("prefixes out of order: %v", err)
	}
}

func TestFormatOfCeilings(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_full_prefixes", *update)
	want := FullPrefixes{Sequence: 300, Prefixes: []quota.Full{
		{Prefix: "a/", Use: quota.Use{Keys: 1000, Bytes: 1 << 30}, Ceiling: 1<<30 + 1<<20}, {Prefix: "b/"}}}
	got, err := decodeFullPrefixes(s.Bytes("one of two prefixes has a ceiling", appendFullPrefixes(nil, want)))
	if !reflect.DeepEqual(got, want) || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func TestAcceptedFullPrefixes(t *testing.T) {
	l := goldentest.NewList(t, "full_prefixes", *update)
	b := appendFullPrefixes(nil, someFullPrefixes)
	l.Values("format", b, 0, goldentest.ErrorOf(decodeFullPrefixes))
	l.Extension("record", b, goldentest.ErrorOf(decodeFullPrefixes))
	l.Check()
}

func FuzzDecodeFullPrefixes(f *testing.F) {
	f.Add(appendFullPrefixes(nil, someFullPrefixes))
	f.Fuzz(func(t *testing.T, b []byte) {
		if record, err := decodeFullPrefixes(b); err == nil {
			if again, err := decodeFullPrefixes(appendFullPrefixes(nil, record)); err != nil || !reflect.DeepEqual(again, record) {
				t.Errorf("%+v becomes %+v, %v", record, again, err)
			}
		}
	})
}
