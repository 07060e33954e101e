package lessor

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func leased(key string) shard.LeasedKey { return shard.LeasedKey{Lease: 1, Key: []byte("\x02" + key)} }

func span(start, end string) shard.Span { return shard.Span{Start: []byte(start), End: []byte(end)} }

func TestPageEndsWithTheShortestAnswer(t *testing.T) {
	var p page
	p.add(&shard.LeaseResult{Spans: []shard.Span{span("\x02", "\x02c"), span("\x02m", "\x03")}, Keys: []shard.LeasedKey{leased("a"), leased("x")}, Next: leased("y")})
	if gap := string(p.firstGap()); gap != "\x02c" {
		t.Errorf("the first gap is at %q", gap)
	}
	// The parent of the first span, from before its split.
	p.add(&shard.LeaseResult{Spans: []shard.Span{span("\x02", "\x02m")}, Keys: []shard.LeasedKey{leased("a"), leased("d")}, Next: leased("e")})
	p.add(&shard.LeaseResult{})
	if got, want := fmt.Sprint(p.complete(), p.keys, p.next), fmt.Sprint(true, []shard.LeasedKey{leased("a"), leased("d")}, leased("e")); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestDivide(t *testing.T) {
	for _, c := range []struct {
		keys, keyBytes, keysPerShard int
		want                         []int
	}{
		{0, 5, 1, nil},
		{1000, 5, 16, []int{1000}},
		{2001, 5, 100, []int{1000, 1000, 1}},
		{260, 5, 2, []int{128, 128, 4}},
		{1001, shard.KeyBytesMax, 1000, []int{1000, 1}},
	} {
		var keys []shard.LeasedKey
		var spans []shard.Span
		for i := range c.keys {
			if keys = append(keys, leased(fmt.Sprintf("%0*d", c.keyBytes, i))); i%c.keysPerShard == 0 {
				spans = append(spans, shard.Span{Start: keys[i].Key})
			}
		}
		var got []int
		for _, part := range divide(keys, spans) {
			got = append(got, len(part))
			if cmd := deleteCommand(part, shard.MaxRevision); cmd.Check() != nil {
				t.Errorf("%+v: %v", c, cmd.Check())
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func FuzzAnswerOfANode(f *testing.F) {
	f.Add(shard.AppendLeaseResult(nil, &shard.LeaseResult{Spans: []shard.Span{shard.UserSpan()}, Keys: []shard.LeasedKey{leased("x"), leased("a")}, Next: leased("m")}))
	f.Fuzz(func(t *testing.T, b []byte) {
		res, err := decodeResult(shard.Result{Value: b}, nil)
		if err != nil {
			return
		}
		var p page
		p.add(&res)
		if keys := slices.Concat(divide(p.keys, p.spans)...); len(keys) != len(p.keys) || len(keys) > 0 && !p.includes(keys[len(keys)-1]) {
			t.Fatalf("%+v is divided into %+v", p, keys)
		}
	})
}
