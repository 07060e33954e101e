package shard

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func deleteAllOp(start, end string) BatchOp {
	return BatchOp{Kind: KindDeleteAll, Key: []byte("\x02" + start), End: []byte("\x02" + end)}
}

func withLease(o BatchOp, lease LeaseID, closed Revision) BatchOp {
	o.Lease, o.Revision = lease, closed
	return o
}

func sweptKeys(keys ...string) (encoded SweptKeys) {
	var before []byte
	for _, name := range keys {
		key := []byte("\x02" + name)
		encoded, before = encoded.Append(before, key), key
	}
	return encoded
}

// sampleSweep deletes [b, f) and [m, p) at revision 300.
func sampleSweep() *Part {
	t := &Transaction{Attempt: AttemptID{1, 2, 3}, Age: AttemptID{4, 5, 6}, Anchor: []byte("\x02a"), Op: OpID{7, 8}}
	return NewSweep(t, []BatchOp{deleteAllOp("m", "p"), {Kind: KindPut, Key: []byte("\x02h")}, deleteAllOp("c", "f"), deleteAllOp("b", "d")}, 300)
}

func TestFormatOfLargeDeletes(t *testing.T) {
	s := goldentest.NewSamples(t, "v6_large_deletes", *update)
	p := sampleSweep().WithCursor([]byte("\x02cc"))
	for _, x := range []struct {
		name string
		c    Command
	}{
		{"large delete", Command{Kind: KindBatch, Then: []BatchOp{deleteAllOp("a", "b")}}},
		{"large delete of a lease", Command{Kind: KindBatch, Else: []BatchOp{withLease(deleteAllOp("a", "b"), 300, 301)}}},
		{"decision of many shards", Command{Kind: KindDecide, Transaction: &Transaction{Parts: slices.Repeat([][]byte{{UserKeyspace}}, TransactionShardsMax+1)}}},
		{"step", p.Step(sweptKeys("cc", "ccd", "ce", "m"), []byte("\x02n"))},
		{"last step", p.Step(nil, nil)},
	} {
		var got Command
		if err := DecodeCommand(s.Bytes(x.name, AppendCommand(nil, &x.c)), &got); err != nil || !sameCommand(&got, &x.c) {
			t.Errorf("%s: decoded %+v, %v", x.name, got, err)
		}
	}
	got, err := DecodePart(s.Bytes("sweep", AppendPart(nil, p)))
	if err != nil || got.SweepRevision() != 300 || fmt.Sprintf("%q", got.Unswept()) != `[{"\x02cc" "\x02f"} {"\x02m" "\x02p"}]` {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func TestCheckOfLargeDeletes(t *testing.T) {
	all, key := deleteAllOp("b", "f"), []byte("\x02k")
	for _, c := range []struct {
		name            string
		then, otherwise []BatchOp
		valid           bool
	}{
		{"overlapping ranges and a put", []BatchOp{all, deleteAllOp("a", "c"), {Kind: KindPut, Key: key}}, nil, true},
		{"one lease", []BatchOp{withLease(all, 5, 9), withLease(deleteAllOp("x", "y"), 5, 9)}, nil, true},
		{"a put in the range", []BatchOp{all, {Kind: KindPut, Key: []byte("\x02c")}}, nil, false},
		{"an inverted range", []BatchOp{deleteAllOp("f", "b")}, nil, false},
		{"no end", []BatchOp{{Kind: KindDeleteAll, Key: key}}, nil, false},
		{"a get in the other list", []BatchOp{all}, []BatchOp{{Kind: KindGet, Key: key}}, false},
		{"a counted range", []BatchOp{all, {Kind: KindDeleteRange, Key: key, End: []byte("\x02l")}}, nil, false},
		{"a lease without a revision", []BatchOp{withLease(all, 5, 0)}, nil, false},
		{"a revision without a lease", []BatchOp{withLease(all, 0, 9)}, nil, false},
		{"two leases", []BatchOp{withLease(all, 5, 9)}, []BatchOp{withLease(all, 6, 9)}, false},
	} {
		if err := (&Command{Kind: KindBatch, Then: c.then, Else: c.otherwise}).Check(); (err == nil) != c.valid {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestSweepBlocksWhatIsUnswept(t *testing.T) {
	p := sampleSweep().WithCursor([]byte("\x02d"))
	for key, want := range map[string]bool{"b": false, "c\xff": false, "d": true, "e": true, "f": false, "h": false, "m": true, "p": false} {
		if got := p.Blocks(&Command{Kind: KindGet, Key: []byte("\x02" + key)}); got != want {
			t.Errorf("%q is blocked: %t", key, got)
		}
	}
	leased := NewSweep(&Transaction{}, []BatchOp{withLease(deleteAllOp("b", "f"), 5, 9)}, 12)
	never := func([]byte) bool { return false }
	if leased.BlocksByValue(&Command{Kind: KindPut, Key: []byte("\x02c")}, never) ||
		!leased.BlocksByValue(&Command{Kind: KindScan, Start: []byte("\x02a"), End: []byte("\x02c")}, never) {
		t.Error("the part of a lease blocks ranges, and single keys by their values")
	}
	if !leased.DeletesValue(5, 9) || leased.DeletesValue(5, 10) || leased.DeletesValue(6, 9) || leased.DeletesValue(0, 0) {
		t.Error("the part of a lease deletes the values that name it, up to its revision")
	}
}

func TestSweepsOutOfOrderAreMalformed(t *testing.T) {
	swapped := sampleSweep()
	slices.Reverse(swapped.Prepare.Then)
	for name, p := range map[string]*Part{"cursor at the end": sampleSweep().WithCursor([]byte("\x02p")), "empty cursor": sampleSweep().WithCursor([]byte{}), "ranges": swapped} {
		if _, err := DecodePart(AppendPart(nil, p)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzSweptKeys(f *testing.F) {
	f.Add([]byte(sweptKeys("a", "a\x00", "ab", "b")))
	f.Add([]byte(sweptKeys("b", "a")))
	f.Add([]byte(sweptKeys("a", "a")))
	f.Add([]byte{9, 1, 'a'})
	f.Fuzz(func(t *testing.T, b []byte) {
		var before []byte
		refused(t, SweptKeys(b).Each(func(key []byte) error {
			if bytes.Compare(before, key) >= 0 {
				t.Fatalf("%q follows %q", key, before)
			}
			before = bytes.Clone(key)
			return nil
		}))
	})
}
