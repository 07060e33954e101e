package quarantine

import (
	"bytes"
	"flag"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func TestJudge(t *testing.T) {
	a, b, c := Vote{Digest: []byte("a")}, Vote{Digest: []byte("b"), Level: Suspect}, Vote{Digest: []byte("c")}
	outvoted := Vote{Digest: b.Digest, Level: Outvoted}
	for i, row := range []struct {
		voters []Vote // the first is judged
		want   Level
	}{
		{[]Vote{a, a, b}, Trusted}, {[]Vote{b, a, a}, Outvoted}, {[]Vote{a, b, b}, Outvoted}, {[]Vote{b, b, a}, Trusted},
		{[]Vote{a, b, c}, Disputed}, {[]Vote{b, a, c}, Suspect}, {[]Vote{a, b}, Disputed}, {[]Vote{b, b, a, a}, Suspect},
		{[]Vote{b, a, a, {}, {}}, Suspect}, {[]Vote{b, {}, {}}, Suspect}, {[]Vote{{}, a, a}, Trusted},
		{[]Vote{a, b, {Pending: true}}, Trusted}, {[]Vote{a, outvoted, {}}, Trusted}, {[]Vote{b}, Trusted},
	} {
		if got := Judge(row.voters[0], row.voters); got != row.want {
			t.Errorf("row %d: %v, want %v", i, got, row.want)
		}
	}
}

func TestSetAgainstALevelForEachKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var model [8]Level
		draw := func() ([]Level, shard.Span) {
			start := rapid.ByteRange(0, 7).Draw(t, "start")
			end := rapid.ByteRange(start+1, 8).Draw(t, "end")
			return model[start:end], shard.Span{Start: shard.UserKey([]byte{start}), End: shard.UserKey([]byte{end})}
		}
		var s Set
		for range 20 {
			keys, span := draw()
			level := Level(rapid.IntRange(0, 3).Draw(t, "level"))
			copy(keys, slices.Repeat([]Level{level}, len(keys)))
			s.Put(span, level)
			read, err := Decode(s.Encode())
			if keys, span = draw(); err != nil || s.Of(span) != slices.Max(keys) || read.Of(span) != s.Of(span) {
				t.Fatalf("%v has %v in %v: %v", span, s.Of(span), model, err)
			}
		}
	})
}

func sample() []byte {
	var s Set
	s.Put(shard.SystemSpan(), Disputed)
	s.Put(shard.UserSpan(), Suspect)
	s.Put(shard.Span{Start: shard.UserKey([]byte("a")), End: shard.UserKey([]byte("b"))}, Outvoted)
	return s.Encode()
}

func TestFormat(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_quarantine", *update)
	s.Bytes("record", sample())
	s.Check()
}

func FuzzDecode(f *testing.F) {
	f.Add(sample())
	f.Add(sample()[:4])
	f.Fuzz(func(t *testing.T, record []byte) {
		if s, err := Decode(record); err == nil {
			if again, err := Decode(s.Encode()); err != nil || !bytes.Equal(again.Encode(), s.Encode()) {
				t.Errorf("%x does not survive: %v", record, err)
			}
		}
	})
}
