package crossing

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func span(start, end string) shard.Span { return shard.Span{Start: []byte(start), End: []byte(end)} }

func ops(kind shard.Kind, keys ...string) (list []shard.BatchOp) {
	for _, key := range keys {
		list = append(list, shard.BatchOp{Kind: kind, Key: []byte(key)})
	}
	return list
}

func TestWhatCrossesAKey(t *testing.T) {
	const batch, put = shard.KindBatch, shard.KindPut
	compare := []shard.Compare{{Key: []byte("a")}}
	long := strings.Repeat("m", keyBytesMax)
	for name, c := range map[string]struct {
		command          shard.Command
		key              string
		crosses, several bool
	}{
		"a put":                 {shard.Command{Kind: put, Key: []byte("m")}, "m", false, false},
		"a guarded put":         {shard.Command{Kind: batch, Compares: compare, Then: ops(put, "a"), Else: ops(shard.KindGet, "a")}, "a", false, false},
		"two puts":              {shard.Command{Kind: batch, Then: ops(put, "z", "a")}, "m", true, true},
		"a compare and a put":   {shard.Command{Kind: batch, Compares: compare, Then: ops(put, "z")}, "m", false, false},
		"a get and a put":       {shard.Command{Kind: batch, Then: append(ops(shard.KindGet, "a"), ops(put, "z")...)}, "m", false, false},
		"the other branch":      {shard.Command{Kind: batch, Then: ops(put, "a"), Else: ops(put, "z")}, "m", true, true},
		"a compared range":      {shard.Command{Kind: batch, Compares: []shard.Compare{{Key: []byte("a"), End: []byte("z")}}, Then: ops(put, "a")}, "m", false, false},
		"a deleted range":       {shard.Command{Kind: batch, Then: []shard.BatchOp{{Kind: shard.KindDeleteRange, Key: []byte("a"), End: []byte("z")}}}, "m", true, true},
		"a split at the last":   {shard.Command{Kind: batch, Then: ops(put, "a", "m")}, "m", true, true},
		"a split at the first":  {shard.Command{Kind: batch, Then: ops(put, "m", "z")}, "m", false, true},
		"adjacent keys":         {shard.Command{Kind: batch, Then: ops(put, "a", "b", "c")}, "m", false, true},
		"the end of a lease":    {shard.Command{Kind: batch, Then: ops(shard.KindDeleteLeased, "a", "z")}, "m", false, false},
		"a large delete":        {shard.Command{Kind: batch, Then: ops(shard.KindDeleteAll, "a", "z")}, "m", false, false},
		"keys that are long":    {shard.Command{Kind: batch, Then: ops(put, long+"a", long+"z")}, long + "m", false, false},
		"a part and its anchor": {shard.Command{Kind: shard.KindPrepare, Then: ops(put, "z"), Transaction: &shard.Transaction{Anchor: []byte("a")}}, "m", true, true},
	} {
		var s Sample
		s.Add(ExtentOf(&c.command))
		if crosses, several := s.Crossing([]byte(c.key)) > 0, s.Transactions() > 0; crosses != c.crosses || several != c.several {
			t.Errorf("%s: crosses %v, has several keys %v", name, crosses, several)
		}
	}
}

func TestSampleCopiesAndForgets(t *testing.T) {
	var s Sample
	c := shard.Command{Kind: shard.KindBatch, Then: ops(shard.KindPut, "a", "z")}
	for range sampleSize / 4 {
		s.Add(ExtentOf(&c))
	}
	c.Then[0].Key[0] = 'y'
	for i, want := range []float64{0.25, 0.25, 0.25, 0.25, 0} {
		if got := s.Crossing([]byte("m")); got != want {
			t.Errorf("after %d quarters of single keys %v, want %v", i, got, want)
		}
		for range sampleSize / 4 {
			s.Add(Extent{})
		}
	}
}

func TestPeriodicLoadsAreSampledFairly(t *testing.T) {
	for period := uint64(1); period <= 16; period++ {
		sampled := 0
		for i := range uint64(800) {
			if IsSampled(i * period) {
				sampled++
			}
		}
		if sampled < 90 || sampled > 110 {
			t.Errorf("%d of 800 writes with the period %d are sampled", sampled, period)
		}
	}
}

var sampleRecord = Record{}.With(Change{Join: []shard.Span{span("f", "k"), span("p", "t"), span("b", "f")},
	AddLoadBoundaries: [][]byte{[]byte("r"), []byte("d"), []byte("r")}})

func TestChangesOfARecord(t *testing.T) {
	r := sampleRecord.With(Change{Release: []shard.Span{span("c", "d"), span("p", "t")}, Join: []shard.Span{span("p", "q")},
		RemoveLoadBoundaries: sampleRecord.LoadBoundariesWithin(span("d", "s"))})
	if got := fmt.Sprintf("%s", r); got != fmt.Sprintf("%s", Record{[]shard.Span{span("b", "c"), span("d", "k"), span("p", "q")}, [][]byte{[]byte("d")}}) {
		t.Errorf("the record is %s", got)
	}
	for keys, want := range map[string]bool{"bc": true, "ej": true, "dk": true, "ac": false, "bd": false, "cd": false, "jl": false, "xy": false} {
		if got := r.Joins(span(keys[:1], keys[1:])); got != want {
			t.Errorf("Joins(%s) is %v", keys, got)
		}
	}
	if !r.IsLoadBoundary([]byte("d")) || r.IsLoadBoundary([]byte("r")) || r.Equal(sampleRecord) {
		t.Errorf("the load boundaries are %s", r.loadBoundaries)
	}
}

func TestAFullRecordOnlyShrinks(t *testing.T) {
	r := sampleRecord.With(Change{Release: []shard.Span{span("p", "t")}, Join: []shard.Span{span("x", strings.Repeat("y", recordBytesMax))}})
	if len(r.joined) != 1 || !r.Joins(span("b", "k")) {
		t.Errorf("%d spans", len(r.joined))
	}
}

func TestFormatOfRecord(t *testing.T) {
	s := goldentest.NewSamples(t, "v14_crossings", *update)
	for _, r := range []Record{sampleRecord, {}} {
		if got, err := DecodeRecord(s.Bytes("a record", r.Encode())); !got.Equal(r) || err != nil {
			t.Errorf("%s is decoded as %s, %v", r, got, err)
		}
	}
	s.Check()
	if _, err := DecodeRecord(Record{joined: []shard.Span{span("b", "a")}}.Encode()); err == nil {
		t.Error("keys out of order are decoded")
	}
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add(sampleRecord.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRecord(b)
		if again, againErr := DecodeRecord(r.With(Change{}).Encode()); err == nil && (!again.Equal(r) || againErr != nil) {
			t.Fatalf("%s is decoded as %s, %v", r, again, againErr)
		}
	})
}
