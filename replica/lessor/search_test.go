package lessor

import (
	"fmt"
	"math/rand/v2"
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

// A hundred nodes answer for a hundred shards each, and some shards are in several answers.
func TestMergeComparesOnlyForNewElements(t *testing.T) {
	const nodes, perNode = 100, 100
	r := rand.New(rand.NewPCG(1, 1))
	var merged, all []int
	compares := 0
	for range nodes {
		var answer []int
		for range perNode {
			answer = append(answer, r.IntN(2*nodes*perNode))
		}
		all = append(all, answer...)
		merged = merge(merged, answer, func(a, b int) int { compares++; return a - b })
	}
	if slices.Sort(all); !slices.Equal(merged, slices.Compact(all)) {
		t.Error("the merged elements are not all, once each and in order")
	}
	if compares > 25*nodes*perNode {
		t.Errorf("%d comparisons", compares)
	}
}

// BenchmarkSearchOfManyNodes measures what the lessor does with the answers of one search over 10,000 shards.
func BenchmarkSearchOfManyNodes(b *testing.B) {
	const nodes, shards = 100, 10_000
	answers := make([]shard.LeaseResult, nodes)
	for i := range shards {
		a := &answers[i*37%nodes]
		a.Spans = append(a.Spans, span(fmt.Sprintf("\x02%05d", i), fmt.Sprintf("\x02%05d", i+1)))
	}
	for b.Loop() {
		var p page
		for i := range answers {
			p.add(&answers[i])
			p.complete()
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
		if len(p.keys) > 0 && !p.includes(p.keys[len(p.keys)-1]) {
			t.Fatalf("%+v has keys beyond its end", p)
		}
	})
}
