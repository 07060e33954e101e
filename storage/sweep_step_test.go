package storage

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// listSteps returns the keys of each step of a sweep over some ranges, which are pairs of bounds.
func listSteps(t *testing.T, e *Engine, o shard.BatchOp, keysMax int, bounds ...string) (steps [][]string) {
	t.Helper()
	var list []shard.BatchOp
	for i := 0; i < len(bounds); i += 2 {
		o.Kind, o.Key, o.End = shard.KindDeleteAll, []byte("\x02"+bounds[i]), []byte("\x02"+bounds[i+1])
		list = append(list, o)
	}
	v := e.NewView()
	defer v.Close()
	for p := shard.NewSweep(&shard.Transaction{}, list, 100); ; {
		c, err := v.NextSweepStep(p, keysMax)
		if err != nil || c.End != nil && string(c.End) <= string(c.Start) {
			t.Fatalf("a step from %q to %q: %v", c.Start, c.End, err)
		}
		var keys []string
		if err := shard.SweptKeys(c.Value).Each(func(key []byte) error { keys = append(keys, string(key[1:])); return nil }); err != nil {
			t.Fatal(err)
		}
		if steps = append(steps, keys); c.End == nil {
			return steps
		}
		p = p.WithCursor(c.End)
	}
}

func TestStepsOfASweep(t *testing.T) {
	e := open(t, Config{})
	b := e.NewBatch()
	write := func(name string, rev shard.Revision, h VersionHeader) { b.PutVersion([]byte("\x02"+name), rev, h, nil) }
	leased := func(lease shard.LeaseID) VersionHeader { return VersionHeader{KeyMeta: shard.KeyMeta{Lease: lease}} }
	for _, name := range []string{"a", "b", "b\x00", "c", "d", "e", "f", "g", "m", "n", "p"} {
		write(name, 2, leased(5))
	}
	write("b", 3, leased(5))
	write("c", 3, VersionHeader{Tombstone: true})
	write("d", 3, leased(6))
	write("e", 100, VersionHeader{Marker: true, ValueRevision: 2})
	write("ee", 100, VersionHeader{Marker: true, Tombstone: true})
	write("f", 10, leased(5)) // of a new lease with the same ID
	for i := range 40 {
		write(fmt.Sprintf("w%02d", i)+strings.Repeat("k", shard.KeyBytesMax-3), 2, leased(5))
	}
	for i := range sweepStepVisitsMax + 1 {
		write(fmt.Sprintf("y%05d", i), 2, VersionHeader{Tombstone: true})
	}
	if err := e.Commit(b); err != nil {
		t.Fatal(err)
	}

	all, lease := shard.BatchOp{}, shard.BatchOp{Lease: 5, Revision: 9}
	expect := func(got [][]string, want string) {
		t.Helper()
		if fmt.Sprintf("%q", got) != want {
			t.Errorf("steps %q, want %s", got, want)
		}
	}
	expect(listSteps(t, e, all, 100, "b", "g", "m", "p"), `[["b" "b\x00" "d" "e" "f" "m" "n"]]`)
	expect(listSteps(t, e, all, 2, "b", "g", "m", "p"), `[["b" "b\x00"] ["d" "e"] ["f" "m"] ["n"]]`)
	expect(listSteps(t, e, all, 1, "a", "b", "h", "i"), `[["a"] []]`)
	expect(listSteps(t, e, lease, 100, "b", "g", "m", "p"), `[["b" "b\x00" "e" "m" "n"]]`)
	expect(listSteps(t, e, lease, 1, "b", "e\x00"), `[["b"] ["b\x00"] [] [] ["e"]]`)
	expect(listSteps(t, e, all, 100, "y", "z"), `[[] []]`)
	for _, o := range []shard.BatchOp{all, lease} {
		if steps := listSteps(t, e, o, 100, "w", "x"); len(steps) != 2 || len(steps[0]) != sweepStepBytesMax/shard.KeyBytesMax || len(steps[1]) != 8 {
			t.Errorf("long keys of lease %d: %d steps, the first of %d keys", o.Lease, len(steps), len(steps[0]))
		}
	}
}
