package shard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func numberedKey(n int) []byte { return fmt.Appendf(nil, "\x02%05d", n) }

func TestLengthsOfBatches(t *testing.T) {
	compare, get := []Compare{{Kind: CompareAbsent, Key: numberedKey(0)}}, []BatchOp{{Kind: KindGet, Key: numberedKey(0)}}
	for lengths, refused := range map[[3]int]bool{
		{400, 300, 301}: false, {60_000, 20_000, 20_000}: false,
		{60_001, 1, 1}: true, {0, 20_001, 0}: true, {0, 0, 20_001}: true,
	} {
		c := Command{Kind: KindBatch, Compares: slices.Repeat(compare, lengths[0]),
			Then: slices.Repeat(get, lengths[1]), Else: slices.Repeat(get, lengths[2])}
		checked, decoded := c.Check(), DecodeCommand(AppendCommand(nil, &c), new(Command))
		if (RefusedInput(checked) == InputBatch) != refused || (decoded != nil) != refused {
			t.Errorf("%v: Check returns %v, and the decoder %v", lengths, checked, decoded)
		}
	}
}

func TestFormatOfDeleteIfPresent(t *testing.T) {
	s := goldentest.NewSamples(t, "v11_delete_if_present", *update)
	c := Command{Kind: KindBatch, Then: []BatchOp{{Kind: KindDeleteIfPresent, Key: []byte("\x02key")}}}
	s.Bytes("a batch", AppendCommand(nil, &c))
	s.Check()
}

func TestBatchesThatWouldMultiplyAreRefused(t *testing.T) {
	c := Command{Kind: KindBatch, Then: slices.Repeat([]BatchOp{{Kind: KindGet, Key: numberedKey(0)}}, BatchListMax)}
	c.Then[0] = BatchOp{Kind: KindPut, Key: numberedKey(0), Value: make([]byte, ValueBytesMax)}
	if err := c.Check(); RefusedInput(err) != InputBatch {
		t.Errorf("gets after a large put: %v", err)
	}
	slices.Reverse(c.Then)
	if err := c.Check(); err != nil {
		t.Errorf("gets before a large put: %v", err)
	}
	var spans []Span
	for i := range 100 {
		spans = append(spans, Span{Start: numberedKey(i), End: numberedKey(i + 1)})
	}
	c.Compares = slices.Repeat([]Compare{{Kind: CompareUnchanged, Key: numberedKey(0), End: numberedKey(100)}}, 3000)
	if _, err := c.Shares(spans); RefusedInput(err) != InputBatch {
		t.Errorf("many ranges over all shards: %v", err)
	}
}

// Replicas with and without the index apply the same log. The index must also be exact, or it would save no time.
func TestIndexOfAPartAgreesWithItsLists(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	randomOp := func() BatchOp {
		n, kind := random.IntN(1000), []Kind{KindGet, KindPut, KindScan, KindDeleteAll}[random.IntN(4)]
		if kind == KindGet || kind == KindPut {
			return BatchOp{Kind: kind, Key: numberedKey(n)}
		}
		return BatchOp{Kind: kind, Key: numberedKey(n), End: numberedKey(n + 1 + random.IntN(4))}
	}
	for range 20 {
		c := Command{Kind: KindPrepare, Transaction: &Transaction{}}
		for range 200 {
			c.Compares = append(c.Compares, Compare{Kind: CompareAbsent, Key: randomOp().Key})
			c.Then, c.Else = append(c.Then, randomOp()), append(c.Else, randomOp())
		}
		for _, p := range []*Part{NewPart(&c, 1, true), NewSweep(c.Transaction, c.Then, 2).WithCursor(randomOp().Key)} {
			plain := *p
			plain.index = nil
			for range 1000 {
				o := randomOp()
				want := plain.Blocks(&Command{Kind: KindBatch, Then: []BatchOp{o}})
				if got := p.mayBlock(o.keys(), o.use()); got != want {
					t.Fatalf("%+v with cursor %q is blocked: %v, want %v", o, p.Cursor, got, want)
				}
			}
		}
	}
}

func TestLongestListsNeedClusterVersion15(t *testing.T) {
	for _, kind := range []Kind{KindBatch, KindEvaluate, KindPrepare, KindDecide} {
		for _, x := range []struct {
			compares, then, otherwise int
			want                      clusterversion.Version
		}{
			{30_000, 10_000, 10_000, clusterversion.Oldest},
			{30_001, 1, 0, clusterversion.V15},
			{0, 10_001, 0, clusterversion.V15},
			{0, 0, 10_001, clusterversion.V15},
		} {
			c := Command{Kind: kind, Compares: make([]Compare, x.compares), Then: make([]BatchOp, x.then),
				Else: make([]BatchOp, x.otherwise)}
			if got := c.ClusterVersion(); got != x.want {
				t.Errorf("kind %d with %+v needs version %d", kind, x, got)
			}
		}
	}
}
