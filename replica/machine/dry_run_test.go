package machine

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// dryRun makes a dry run of the next entries, which have one operation each. No turn is open.
func (b *fixture) dryRun(ops ...[]byte) (d *DryRun, covered int) {
	d, scratch := b.m.NewDryRun(), b.engine.NewBatch()
	defer scratch.Close()
	defer d.Close()
	for more := true; more && covered < len(ops); covered++ {
		more = d.Apply(scratch, raftgroup.Position{Index: b.index + 1 + uint64(covered), Term: 1}, ops[covered])
	}
	return d, covered
}

func newFixtureWithKeys(t *testing.T) *fixture {
	b := newFixture(t, userState())
	t.Cleanup(b.close)
	b.must(versioned(5, 1, batch("", "c=1 d=1 e=1 f=1 g=1 m=1", "")))
	b.must(versioned(6, 2, deleteRange("c", "e", 9)))
	b.end()
	return b
}

func TestTurnAfterADryRunDoesNotWalk(t *testing.T) {
	ops := [][]byte{
		versioned(7, 3, batch("c..h@6", "?c..h/1 ee=2", "")),
		versioned(8, 4, batch("c..h@6", "k=no", "<c..h")), // sees the put before it
		versioned(9, 5, batch("c..e@5", "k=no", "-e..g ?c..z")),
		versioned(10, 2, retry(deleteRange("c", "e", 9), 5)),
		versioned(11, 6, retry(put("m", "2"), 5)),
		versioned(12, 7, deleteRange("c", "x", 1)),
	}
	plain, b := newFixtureWithKeys(t), newFixtureWithKeys(t)
	before := b.dump()
	d, covered := b.dryRun(ops...)
	if covered != len(ops) || b.dump() != before || !d.Adopt() {
		t.Fatalf("a dry run of %d operations has left\n%s", covered, b.dump())
	}
	b.walks = 0
	for i, op := range ops {
		if got, want := describe(b.must(op)), describe(plain.must(op)); got != want {
			t.Errorf("operation %d: %s, want %s", i, got, want)
		}
	}
	b.end()
	plain.end()
	if b.walks != 0 || b.dump(7, 9) != plain.dump(7, 9) {
		t.Errorf("%d walks in the turn, which has left\n%s", b.walks, b.dump(7, 9))
	}
}

// scanAfterStaleDryRun returns the result of a scan that follows a delete. Its dry run has not seen the delete.
func scanAfterStaleDryRun(t *testing.T, adoptFirst bool) string {
	b, scan := newFixtureWithKeys(t), versioned(8, 4, batch("", "?e..g", ""))
	d, _ := b.dryRun(scan)
	if adoptFirst {
		d.Adopt()
	}
	b.must(versioned(7, 3, remove("e")))
	b.end()
	if !adoptFirst {
		d.Adopt()
	}
	defer b.end()
	return describe(b.must(scan))
}

const scanAfterDelete = "at 0 holds [ @0 f=1@5]"

func TestDryRunServesOnlyTheStateThatItHasRead(t *testing.T) {
	for _, adoptFirst := range []bool{false, true} {
		if got := scanAfterStaleDryRun(t, adoptFirst); got != scanAfterDelete {
			t.Errorf("adopted before the delete: %t: %s", adoptFirst, got)
		}
	}
}

func TestDryRunServesOnlyTheOperationsThatItHasApplied(t *testing.T) {
	b := newFixtureWithKeys(t)
	d, _ := b.dryRun(versioned(7, 3, batch("c..h@5", "k=yes", "")))
	d.Adopt()
	if res := b.must(versioned(7, 3, batch("c..h@6", "k=yes", ""))); !res.Found {
		t.Errorf("the compare has the result of another revision: %s", describe(res))
	}
	b.end()
}

func TestDryRunHaltsBeforeARestore(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	begin := operation(0, 2, shard.Command{Kind: shard.KindBeginRestore, Restore: 1, Revision: 9})
	if _, covered := b.dryRun(begin, versioned(11, 1, put("k", "v"))); covered != 1 {
		t.Errorf("it has covered %d entries", covered)
	}
}

func TestDryRunIsBounded(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	b.must(versioned(5, 1, put("k", string(make([]byte, dryRunBytes/8)))))
	b.end()
	var ops [][]byte
	for i := range 2 * recordedBytesMax / (dryRunBytes / 8) {
		ops = append(ops, versioned(shard.Revision(6+i), 2, batch("", "?c..x", "")))
	}
	if _, covered := b.dryRun(ops...); covered != 8 {
		t.Errorf("it has covered %d entries", covered)
	}
	d, scratch := b.m.NewDryRun(), b.engine.NewBatch()
	defer scratch.Close()
	defer d.Close()
	for _, op := range ops {
		d.Apply(scratch, raftgroup.Position{Index: b.index + 1, Term: 1}, op)
	}
	if len(d.outcomes) > len(ops)/2 {
		t.Errorf("it has kept %d of %d results of one entry", len(d.outcomes), len(ops))
	}
}

// A snapshot may be installed during a dry run, which then reads versions that are newer than its entries.
func TestDryRunSurvivesNewerData(t *testing.T) {
	b := newFixtureWithKeys(t)
	d, scratch := b.m.NewDryRun(), b.engine.NewBatch()
	defer scratch.Close()
	defer d.Close()
	position := raftgroup.Position{Index: b.index + 1, Term: 1}
	leavesMarker := versioned(7, 3, decide(1, false, batch("c..h@6", "m=2", "")))
	b.must(leavesMarker)
	b.must(versioned(8, 4, put("m", "3")))
	b.must(versioned(9, 5, put("c", "3")))
	b.end()
	if d.Apply(scratch, position, leavesMarker) || d.Adopt() {
		t.Error("the dry run goes on, or is adopted")
	}
}

// longBatch puts keys that are absent, or deletes them if they are not.
func longBatch(prefix string) (c shard.Command) {
	c.Kind = shard.KindBatch
	for i := range shortElementsMax {
		k := key(fmt.Sprint(prefix, i))
		c.Compares = append(c.Compares, shard.Compare{Kind: shard.CompareAbsent, Key: k})
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindPut, Key: k, Value: k, Lease: 9})
		c.Else = append(c.Else, shard.BatchOp{Kind: shard.KindDelete, Key: k})
	}
	return c
}

func TestTurnAfterADryRunReadsNothingForLongBatches(t *testing.T) {
	ops := [][]byte{
		versioned(7, 3, longBatch("h")),
		versioned(8, 4, longBatch("h")), // sees the puts before it
		versioned(0, 5, prepare(1, longBatch("i"))),
		versioned(9, 6, longBatch("i")), // is blocked
		versioned(0, 7, resolve(1, 10, true)),
		versioned(11, 8, decide(2, true, longBatch("j"))),
		versioned(12, 3, retry(longBatch("h"), 6)),
	}
	plain, b := newFixtureWithKeys(t), newFixtureWithKeys(t)
	wantCache, cache := mapCache{}, mapCache{}
	plain.m.Recent, b.m.Recent = wantCache, cache
	d, covered := b.dryRun(ops...)
	if covered != len(ops) || len(cache) != 0 || !d.Adopt() {
		t.Fatalf("a dry run of %d operations has left %d keys in the cache", covered, len(cache))
	}
	for i, op := range ops {
		if got, want := describe(b.must(op)), describe(plain.must(op)); got != want || b.m.turn.view != nil {
			t.Errorf("operation %d: %.50s, want %.50s; it has a view: %t", i, got, want, b.m.turn.view != nil)
		}
	}
	b.end()
	plain.end()
	if !reflect.DeepEqual(cache, wantCache) || !reflect.DeepEqual(b.m.State(), plain.m.State()) ||
		b.content() != plain.content() || b.engine.LeaseEntriesAdded() != plain.engine.LeaseEntriesAdded() {
		t.Errorf("the cache, the state or the store differs from that without a dry run:\n%s", b.dump())
	}
}

// comparesAroundADryRun overwrites a cached key in a dry run. It reports whether a later compare of that dry run sees
// the new version, and whether one of the next turn does.
func comparesAroundADryRun(t *testing.T) (within, after bool) {
	b := newFixtureWithKeys(t)
	b.m.Recent = mapCache{}
	b.must(versioned(7, 3, put("k", "1")))
	b.end()
	change, compare := versioned(8, 4, batch("", "k=2 ?c..d", "")), versioned(9, 5, batch("k@8", "?c..d", ""))
	d, _ := b.dryRun(change, compare)
	d.Adopt()
	b.must(change)
	within = b.must(compare).Found
	b.end()
	defer b.end()
	return within, b.must(versioned(10, 6, batch("k@8", "?c", ""))).Found
}

func TestKeyCacheHidesNoWriteOfADryRun(t *testing.T) {
	if within, after := comparesAroundADryRun(t); !within || !after {
		t.Errorf("the compare holds in the dry run: %t, and after it: %t", within, after)
	}
}

// The first resolve finds no part. It equals the last one, and must not take the outcome of that.
func TestOutcomeOfADryRunBelongsToOnePlace(t *testing.T) {
	b, end := newFixtureWithKeys(t), versioned(0, 7, resolve(1, 10, true))
	d, _ := b.dryRun(end, versioned(0, 5, prepare(1, longBatch("i"))), end)
	d.outcomes = d.outcomes[1:] // as if the prepare were short
	d.Adopt()
	if b.must(end); b.m.State().LastRevision != 6 {
		t.Errorf("the last revision is %d", b.m.State().LastRevision)
	}
	b.end()
}
