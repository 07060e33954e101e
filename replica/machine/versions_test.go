package machine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// step is a command at a revision, and the answer that its caller must get.
type step struct {
	rev  shard.Revision
	op   uint64
	c    shard.Command
	want string
}

// runSteps runs the steps in one turn, in a turn each, and in a turn each with a restart
// after it, and in one turn after a dry run. What a command sees must not depend on it.
func runSteps(t *testing.T, steps []step, check func(t *testing.T, b *fixture)) {
	t.Helper()
	for _, turns := range []string{"one turn", "a turn each", "a restart after each", "one turn after a dry run"} {
		t.Run(turns, func(t *testing.T) {
			b := newFixture(t, userState())
			defer func() { b.close() }()
			if turns == "one turn after a dry run" {
				var ops [][]byte
				for _, s := range steps {
					ops = append(ops, versioned(s.rev, s.op, s.c))
				}
				b.m.Recent = mapCache{}
				d, _ := b.dryRun(ops...)
				d.Adopt()
			}
			for i, s := range steps {
				if got := describe(b.must(versioned(s.rev, s.op, s.c))); got != s.want {
					t.Errorf("step %d: %s; want %s", i, got, s.want)
				}
				if !strings.HasPrefix(turns, "one turn") {
					b.end()
				}
				if turns == "a restart after each" {
					b.restart()
				}
			}
			b.end()
			if check != nil {
				check(t, b)
			}
		})
	}
}

// content returns the shard's keys with their values and revisions.
func (b *fixture) content() string {
	v := b.engine.NewView()
	defer v.Close()
	rows, _, err := v.Scan(storage.ScanOptions{Span: userState().Descriptor.Span, At: shard.MaxRevision, RowsMax: 1000})
	var s []string
	for _, r := range rows {
		s = append(s, fmt.Sprintf("%s=%s@%d", r.Key[1:], r.Value, r.Revision))
	}
	if err != nil {
		b.t.Fatalf("scan: %v", err)
	}
	return strings.Join(s, " ")
}

func expect(t *testing.T, b *fixture, content string, last shard.Revision, versions uint64) {
	t.Helper()
	if got := b.content(); got != content {
		t.Errorf("content %q, want %q", got, content)
	}
	if s := b.m.State(); s.LastRevision != last || s.Versions != versions {
		t.Errorf("last revision %d and %d versions, want %d and %d", s.LastRevision, s.Versions, last, versions)
	}
}

func TestBatch(t *testing.T) {
	runSteps(t, []step{
		{5, 1, put("a0", "x"), "*shard.WrongShardError: " + wrongShard},
		{5, 1, put("k", "one"), "at 5"},
		// All writes have one revision. Compares see the state before, and operations what was done
		// before them.
		{7, 2, batch("k=one k@5 +k -l", "k=two l=new ?m ?n", "k=no"), "at 7 holds [ @7] [ @7] [ @0] [ @0]"},
		{9, 3, batch("", "?k ?l k=three -l", ""), "at 9 holds [two @7] [new @7] [ @9] [ @9]"},
		// A deleted key is as absent as one that never existed.
		{10, 4, batch("-l -m", "?l ?m", "k=no"), "at 0 holds [ @0] [ @0]"},
		{11, 5, batch("+l", "k=no", "?k"), "at 0 [three @9]"},
		{12, 6, batch("l@9", "k=no", ""), "at 0"},
		{13, 7, batch("l=", "k=no", ""), "at 0"},
		{14, 8, batch("k@7", "k=no", ""), "at 0"},
		{15, 9, batch("k@10", "k=no", ""), "at 0"},
		{16, 10, batch("k=three k=two", "k=no", "e=else -k"), "at 16 [ @16] [ @16]"},
		{17, 11, batch("-k +e", "k=", ""), "at 17 holds [ @17]"},
		{18, 12, batch("k=", "?k", "k=no"), "at 0 holds [ @17]"}, // empty is not absent
		// A batch that wrote nothing advances the last revision all the same: what it read
		// must not change below its revision.
		{18, 13, put("k", "late"), "*errors.errorString: " + ErrStaleRevision.Error()},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "e=else@16 k=@17", 18, 8)
	})
}

// Operations and compares over ranges see what a list has done so far, and what was written before.
func TestBatchOverRanges(t *testing.T) {
	runSteps(t, []step{
		{2, 1, batch("", "c=1 d=1 e=1 f=1", ""), "at 2 holds [ @2] [ @2] [ @2] [ @2]"},
		{3, 2, remove("d"), "at 3"},
		{4, 3, batch("c..z@3", "?c..f -e..g dd=2 ?c..z <c..z/1 ?c..z/1 ?e", ""), "*shard.WrongShardError: " + wrongShard},
		{4, 3, batch("c..y@3", "?c..f -e..g dd=2 ?c..y <c..y/1 ?c..y/1 ?e", ""),
			`at 4 holds [ @0 c=1@2 e=1@2] [ @4 count 2] [ @4] [ @0 c=1@2 dd=2@4] [ @0 dd=2@4 resume "dd"] [ @0 c=1@2 resume "dd"] [ @0]`},
		// Deletes count as writes, and what is deleted twice is deleted.
		{5, 4, batch("e..f@3", "g=no", "?c -c..d -b..dd"), "at 5 [1 @2] [ @5 count 1] [ @0]"},
		{6, 5, batch("x..y@1 e..f@4", "-m..n", "g=no"), "at 0 holds [ @0]"},
		{7, 6, retry(batch("dd..e@3", "dd=no", "-m..n"), 6), "at 0 [ @0]"}, // leaves a marker
		{8, 7, batch("m..n@1", "?b..y", ""), "at 0 holds [ @0 dd=2@4]"},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "dd=2@4", 8, 4+1+3+1+1)
	})
}

// What was written after a revision is known only above the GC threshold.
func TestCompareOfACompactedRange(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	for rev := range shard.Revision(6) {
		b.must(versioned(rev+1, uint64(rev), put("k", "v")))
	}
	first := batch("c..d@3", "c=1", "")
	b.must(versioned(7, 20, first))
	b.must(operation(0, 2, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 4}))
	b.end()
	for _, c := range []struct {
		c    shard.Command
		want string
	}{
		{batch("+l c..d@3", "c=1", ""), "*errors.errorString: " + shard.ErrCompacted.Error()}, // although the first does not hold
		{retry(first, 6), lost + "what it compares is older than the retention"},
		{batch("c..d@4", "", "c=2"), "at 8 [ @8]"},
	} {
		if got := describe(b.must(versioned(8, 20, c.c))); got != c.want {
			t.Errorf("%s, want %s", got, c.want)
		}
	}
	b.end()
}

const wrongShard = "shard 7 does not serve this key in this epoch here; shard 7 is at epoch 2.1"

// A batch whose gets exceed what an answer can hold is refused as a whole.
func TestBatchGetsAreBounded(t *testing.T) {
	half := string(make([]byte, shard.PageBytesMax/2))
	runSteps(t, []step{
		{1, 1, put("a", half), "*shard.WrongShardError: " + wrongShard},
		{1, 1, put("c", half), "at 1"},
		{2, 2, put("d", half), "at 2"},
		{3, 3, put("e", "x"), "at 3"},
		{4, 4, batch("", "?c ?d ?e x=1", ""), "*shard.InvalidError: batch gets more than 4194304 bytes of values"},
		{4, 5, batch("+x", "", "x=2"), "at 4 [ @4]"},
	}, func(t *testing.T, b *fixture) {
		if s := b.m.State(); s.LastRevision != 4 || s.Versions != 4 {
			t.Errorf("%+v", s)
		}
	})
}

func TestDeleteRange(t *testing.T) {
	runSteps(t, []step{
		{1, 1, batch("", "c=1 d=1 e=1 f=1 g=1 h=1", ""), "at 1 holds [ @1] [ @1] [ @1] [ @1] [ @1] [ @1]"},
		{2, 2, remove("d"), "at 2"},
		{3, 3, put("g", "2"), "at 3"},
		// The first two that have a value; the next piece begins after the last one.
		{4, 4, deleteRange("c", "h", 2), "at 4 count 2 resume \"e\\x00\""},
		{5, 5, put("d", "back"), "at 5"},
		{6, 6, deleteRange("d\x00", "h", 9), "at 6 count 2"},
		{7, 7, deleteRange("e", "h", 9), "at 0"},
		{8, 8, deleteRange("b", "d\x00", 1), "at 8 count 1"}, // the range has no key after it
		{8, 9, put("h", "late"), "*errors.errorString: " + ErrStaleRevision.Error()},
		{9, 9, deleteRange("b", "y", 1), "at 9 count 1 resume \"h\\x00\""},
		{10, 10, deleteRange("b", "y", 1), "at 0"},
		{11, 11, deleteRange("a", "y", 1), "*shard.WrongShardError: " + wrongShard},
		{11, 12, deleteRange("b", "z", 1), "*shard.WrongShardError: " + wrongShard},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "", 10, 6+1+1+2+1+2+1+1)
	})
}

// The number of versions and tombstones in a range differs between replicas. So a
// delete-range must not end early because of them, as a page of a scan does.
func TestDeleteRangePassesManyTombstones(t *testing.T) {
	full, collected := newFixture(t, userState()), newFixture(t, userState())
	defer full.close()
	defer collected.close()
	batch := full.engine.NewBatch()
	for i := range 41_000 { // more than two pages look at
		batch.PutVersion(fmt.Appendf(nil, "\x02c%05d", i), 1, storage.VersionHeader{Tombstone: true}, nil)
	}
	if err := full.engine.Commit(batch); err != nil {
		t.Fatal(err)
	}
	for _, b := range []*fixture{full, collected} {
		b.must(versioned(2, 1, put("d", "x")))
		b.end()
		for i, want := range []string{"at 3 count 1", "at 0"} {
			if got := describe(b.must(versioned(shard.Revision(3+i), 2, deleteRange("c", "e", 7)))); got != want {
				t.Errorf("%s, want %s", got, want)
			}
		}
		b.end()
	}
}

func TestSetGCThreshold(t *testing.T) {
	b := newFixture(t, userState())
	defer func() { b.close() }()
	setGCThreshold := func(c, want shard.Revision) {
		t.Helper()
		res := b.must(operation(0, 2, shard.Command{Kind: shard.KindSetGCThreshold, Revision: c}))
		if got := b.m.State().GCThreshold; res.Err != nil || got != want {
			t.Errorf("to %d: %d, %v; want %d", c, got, res.Err, want)
		}
	}
	setGCThreshold(9, 0) // never above the last revision
	b.must(user(5, shard.KindPut, "k", "one"))
	setGCThreshold(3, 3)
	setGCThreshold(2, 3) // never down
	setGCThreshold(9, 5)
	b.must(user(8, shard.KindPut, "k", "two"))
	b.end()
	b.restart()
	setGCThreshold(0, 5)
	setGCThreshold(6, 6)
	if got := describe(b.must(operation(0, 3, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 7}))); got != "*shard.WrongShardError: "+wrongShard {
		t.Error("in another epoch:", got)
	}
	setGCThreshold(0, 6)
	b.end()
	expect(t, b, "k=two@8", 8, 2)
}

// Commands for versioned keys are refused on the meta shard, which has none.
func TestCommandsKeepToTheirKeyspace(t *testing.T) {
	meta := newFixture(t, systemState())
	defer meta.close()
	meta.must(system(shard.Command{Kind: shard.KindPut, Key: []byte("\x01k"), Value: []byte("v")}))
	const forVersioned = "*shard.InvalidError: command is for versioned keys"
	for _, c := range []struct {
		op   []byte
		want string
	}{
		{operation(0, 2, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 1}), forVersioned},
		{operation(9, 2, shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x01k")}}}), forVersioned},
		{operation(9, 2, shard.Command{Kind: shard.KindDeleteRange, Start: []byte("\x01a"), End: []byte("\x01z"), Limit: 1}), forVersioned},
	} {
		if got := describe(meta.must(c.op)); got != c.want {
			t.Errorf("%x: %s, want %s", c.op, got, c.want)
		}
	}
	meta.end()
	if s := meta.m.State(); s.LastRevision != 0 || s.GCThreshold != 0 || s.Versions != 1 {
		t.Errorf("%+v", s)
	}
}

// An entry that cannot be applied changes neither the state nor what later operations see.
func TestFailedEntryLeavesNothing(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	b.must(versioned(5, 1, put("k", "one")))
	b.must(operation(0, 2, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 3}))
	if _, err := b.apply(versioned(6, 2, put("k", "two"))); err != nil {
		t.Fatal(err)
	}
	for _, op := range [][]byte{
		versioned(7, 3, batch("k=two", "l=1", "")), operation(0, 2, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 6}),
		versioned(8, 5, batch("", "?k", "")),
	} {
		if res, err := b.more(op); res.Err != nil || err != nil {
			t.Fatal(res, err)
		}
	}
	if s := b.m.State(); s.LastRevision != 8 || s.GCThreshold != 6 || s.Versions != 3 {
		t.Errorf("%+v", s)
	}
	if _, err := b.more([]byte{9}); err == nil {
		t.Fatal("no error")
	}
	if s := b.m.State(); s.LastRevision != 5 || s.GCThreshold != 3 || s.Versions != 1 {
		t.Errorf("%+v", s)
	}
	if got := describe(b.must(versioned(6, 4, batch("", "?k ?l", "")))); got != "at 0 holds [one @5] [ @0]" {
		t.Error(got)
	}
	b.end()

	meta := newFixture(t, systemState())
	defer meta.close()
	inc := system(shard.Command{Kind: shard.KindIncrement, Key: []byte("\x01k"), Delta: 5})
	meta.must(inc)
	meta.must(inc)
	for _, op := range [][]byte{inc, system(shard.Command{Kind: shard.KindPut, Key: []byte("\x01l")}), inc} {
		if _, err := meta.more(op); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := meta.more([]byte{9}); err == nil {
		t.Fatal("no error")
	}
	if meta.m.turn.view != nil {
		t.Error("a view stays open")
	}
	if res := meta.must(inc); string(res.Data) != counter(10) {
		t.Errorf("%x", res.Data)
	}
	if res := meta.must(system(shard.Command{Kind: shard.KindCompareAndPut, Key: []byte("\x01l"), ExpectAbsent: true})); !res.Found {
		t.Errorf("%+v", res)
	}
	meta.end()
}
