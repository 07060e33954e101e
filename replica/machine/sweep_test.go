package machine

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// large is batch with large deletes in place of the ranges that its lists delete.
func large(compares, then, otherwise string) shard.Command {
	c := batch(compares, then, otherwise)
	for _, ops := range [][]shard.BatchOp{c.Then, c.Else} {
		for i := range ops {
			if ops[i].Kind == shard.KindDeleteRange {
				ops[i].Kind = shard.KindDeleteAll
			}
		}
	}
	return c
}

// endLease returns the large delete of a lease's keys in [c, x) that were written up to a revision.
func endLease(lease shard.LeaseID, closed shard.Revision) shard.Command {
	c := large("", "-c..x", "")
	c.Then[0].Lease, c.Then[0].Revision = lease, closed
	return c
}

func putLeased(name string, lease shard.LeaseID) shard.Command {
	c := put(name, "1")
	c.Lease = lease
	return c
}

// sweepStep returns a step of an attempt's sweep. It is the last one if next is empty.
func sweepStep(a uint64, cursor, next string, names ...string) shard.Command {
	c := shard.Command{Kind: shard.KindSweep, Transaction: &shard.Transaction{Attempt: attempt(a)}, Start: key(cursor)}
	if next != "" {
		c.End = key(next)
	}
	var before []byte
	for _, name := range names {
		c.Value, before = shard.SweptKeys(c.Value).Append(before, key(name)), key(name)
	}
	return c
}

const blockedByValue = "*machine.BlockedByValueError: a transaction holds a key of the operation"

var (
	staleStep = "*errors.errorString: " + ErrStaleStep.Error()
	fourKeys  = step{5, 1, batch("", "c=1 d=1 e=1 f=1", ""), "at 5 holds [ @5] [ @5] [ @5] [ @5]"}
)

func expectSwept(t *testing.T, b *fixture, content string, last shard.Revision, versions uint64) {
	t.Helper()
	expect(t, b, content, last, versions)
	if s, _, err := b.engine.ReplicaState(b.id); err != nil || len(s.Parts) > 0 {
		t.Errorf("%d parts are stored, %v", len(s.Parts), err)
	}
}

// The keys behind the cursor are free, and a repeated step does not move the cursor back over them.
func TestRepeatedStep(t *testing.T) {
	runSteps(t, []step{
		fourKeys,
		{0, 2, prepare(2, large("", "-c..g h=2", "")), written + " [ @9223372036854775807]"},
		{0, 0, sweepStep(2, "c", "e", "c", "d"), staleStep}, // before the decision
		{0, 2, resolve(2, 7, true), "at 0"},
		{7, 3, put("i", "late"), stale},
		{8, 3, put("c", "2"), blocked},
		{8, 3, put("h", "3"), "at 8"},
		{0, 0, sweepStep(2, "c", "e", "c", "d"), "at 0 count 2"},
		{9, 4, put("cc", "2"), "at 9"},
		{10, 5, put("e", "2"), blocked},
		{0, 0, sweepStep(2, "c", "d", "c"), staleStep},
		{0, 0, sweepStep(2, "e", "", "e", "f"), "at 0 count 2"},
		{0, 0, sweepStep(2, "e", "", "e", "f"), staleStep},
		{11, 6, batch("-d -f", "e=2", ""), "at 11 holds [ @11]"},
	}, func(t *testing.T, b *fixture) {
		expectSwept(t, b, "cc=2@9 e=2@11 h=3@8", 11, 4+4+4)
		v := b.engine.NewView()
		defer v.Close()
		for _, name := range []string{"c", "d", "e", "f"} {
			if h, _, rev, _, err := v.VersionAt(key(name), 7); err != nil || rev != 7 || !h.Tombstone || !h.Changes() || h.Op != transactionOp(2) {
				t.Errorf("%s has %+v at %d, %v", name, h, rev, err)
			}
		}
		if row, _, err := v.Row(key("e"), 11); err != nil || row.Version != 1 || row.CreateRevision != 11 {
			t.Errorf("a key that was put again: %+v, %v", row, err)
		}
	})
}

// Only its last step ends a sweep. A late copy of the prepare deletes nothing again.
func TestSweepOutlivesLateCommands(t *testing.T) {
	all := prepare(2, large("", "-c..g", ""))
	runSteps(t, []step{
		fourKeys,
		{0, 2, all, written},
		{0, 2, resolve(2, 7, true), "at 0"},
		{0, 0, sweepStep(2, "c", "e", "c", "d"), "at 0 count 2"},
		{8, 3, put("c", "2"), "at 8"},
		{0, 2, resolve(2, 0, false), "at 0"},
		{0, 2, resolve(2, 7, true), "at 0"},
		{0, 0, sweepStep(2, "e", "", "e", "f"), "at 0 count 2"},
		{0, 2, all, written},
		{0, 2, resolve(2, 7, true), "at 0"},
	}, func(t *testing.T, b *fixture) { expectSwept(t, b, "c=2@8", 8, 4+4+1) })
}

// Only the chosen list is swept, with its overlapping ranges as one. The GC threshold stays below the revision.
func TestSweepOfTheChosenList(t *testing.T) {
	const own = " [ @9223372036854775807]"
	runSteps(t, []step{
		fourKeys,
		{0, 2, prepare(2, large("", "-c..g", "h=2")), written + own},
		{0, 2, resolve(2, 6, false), "at 0"},
		{0, 3, prepare(3, large("", "-b..x", "-f..g -c..cc -c..d")), written + own + own + own},
		{0, 3, resolve(3, 9, false), "at 0"},
		{10, 4, put("d", "2"), "at 10"},
		{0, 0, setGCThreshold(10), "at 0"},
		{0, 0, sweepStep(3, "c", "", "c", "f"), "at 0 count 2"},
	}, func(t *testing.T, b *fixture) {
		expectSwept(t, b, "d=2@10 e=1@5 h=2@6", 10, 4+2+2)
		if threshold := b.m.State().GCThreshold; threshold != 8 {
			t.Errorf("GC threshold %d", threshold)
		}
	})
}

// A later attempt finds the decision at the anchor: as the marker, as the tombstone in its place, or below a newer value.
func TestLargeDeleteIsCarriedOutOnce(t *testing.T) {
	all := large("", "-c..g", "")
	first := decide(2, true, all)
	first.Transaction.Parts = nil
	again := decide(3, true, retry(all, 5))
	runSteps(t, []step{
		fourKeys,
		{6, 2, all, "*shard.InvalidError: " + errNotATransaction.Error()},
		{7, 2, first, "at 7 holds [ @9223372036854775807]"},
		{8, 2, again, carriedOut("7")},
		{0, 0, sweepStep(2, "c", "e", "c", "d"), "at 0 count 2"},
		{8, 2, again, carriedOut("7")},
		{9, 3, batch("-c", "c=2", ""), "at 9 holds [ @9]"},
		{0, 0, sweepStep(2, "e", "", "e", "f"), "at 0 count 2"},
		{10, 2, again, carriedOut("7")},
	}, func(t *testing.T, b *fixture) {
		expectSwept(t, b, "c=2@9", 9, 4+1+4+1)
		if n := len(b.m.State().Decisions); n > 0 {
			t.Errorf("%d decisions without parts", n)
		}
	})
}

// The part of a lease blocks ranges, and the keys that it deletes. It blocks no other key between them.
func TestPartOfALeaseBlocksItsKeys(t *testing.T) {
	runSteps(t, []step{
		{2, 1, putLeased("c", 5), "at 2"},
		{3, 2, putLeased("d", 6), "at 3"},
		{4, 3, putLeased("e", 5), "at 4"},
		{5, 4, retry(batch("-e", "e=no", ""), 4), "at 0"}, // a marker above the value
		{6, 5, putLeased("f", 5), "at 6"},                 // of a new lease with the same ID
		{0, 6, prepare(6, endLease(5, 5)), written},
		{7, 7, put("c", "2"), blockedByValue},
		{7, 7, batch("+e", "g=2", ""), blockedByValue},
		{0, 7, prepare(7, batch("", "d=2 e=2", "")), blockedByValue},
		{7, 7, deleteRange("g", "h", 1), blocked},
		{7, 7, batch("", "d=2 f=2 g=2", ""), "at 7 holds [ @7] [ @7] [ @7]"},
		{0, 6, resolve(6, 8, true), "at 0"},
		{9, 8, remove("e"), blockedByValue},
		{9, 8, put("g", "3"), "at 9"},
		{0, 0, sweepStep(6, "c", "", "c", "e"), "at 0 count 2"},
	}, func(t *testing.T, b *fixture) { expectSwept(t, b, "d=2@7 f=2@7 g=3@9", 9, 5+4+2) })
}

// A step that no leader can have listed stops the replica, and leaves nothing behind.
func TestMalformedSteps(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	b.must(versioned(0, 2, prepare(2, large("", "-c..g -m..p", ""))))
	b.must(versioned(0, 2, resolve(2, 7, true)))
	for name, c := range map[string]shard.Command{
		"cursor stays":          sweepStep(2, "c", "c"),
		"cursor beyond the end": sweepStep(2, "c", "p"),
		"key behind the cursor": sweepStep(2, "c", "", "b"),
		"key at the new cursor": sweepStep(2, "c", "e", "d", "e"),
		"key between ranges":    sweepStep(2, "c", "", "d", "h"),
		"key beyond the end":    sweepStep(2, "c", "", "p"),
		"keys out of order":     sweepStep(2, "c", "", "e", "d"),
	} {
		_, err := b.apply(versioned(0, 0, c))
		if s := b.m.State(); !errors.Is(err, shard.ErrMalformed) || s.Versions != 0 || string(s.Parts[0].Cursor) != "\x02c" {
			t.Errorf("%s: %v, state %+v", name, err, s)
		}
	}
}
