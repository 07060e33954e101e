package machine

import (
	"errors"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

const restoreThreshold = 1000

func beginRestore(id shard.RestoreID) shard.Command {
	return shard.Command{Kind: shard.KindBeginRestore, Restore: id, Key: key("b"), Revision: restoreThreshold}
}

func endRestore(id shard.RestoreID) shard.Command {
	return shard.Command{Kind: shard.KindEndRestore, Restore: id, Key: key("b")}
}

func cancelRestore(id shard.RestoreID) shard.Command {
	return shard.Command{Kind: shard.KindEndRestore, Restore: id, Key: key("b"), Abort: true}
}

// restoreRows parses rows such as "k@5".
func restoreRows(id shard.RestoreID, words string) shard.Command {
	var rows shard.RestoreRows
	for _, word := range strings.Fields(words) {
		name, revision, _ := strings.Cut(word, "@")
		rows = rows.Append([]byte(name), []byte(word), shard.Revision(number(revision)), shard.KeyMeta{CreateRevision: 2, Version: 7, Lease: 300})
	}
	return shard.Command{Kind: shard.KindRestore, Restore: id, Value: rows}
}

func ofAttempt(kind shard.Kind, c shard.Command) shard.Command {
	attempt := shard.AttemptID{Counter: 100, Node: 4, Incarnation: 5}
	c.Kind, c.Transaction = kind, &shard.Transaction{Attempt: attempt, Age: attempt, Anchor: key("z"), Held: true, Parts: [][]byte{key("z")}}
	return c
}

// restoreStep is an entry. A refusal that is not "" is a part of its error.
type restoreStep struct {
	name     string
	revision shard.Revision
	command  shard.Command
	refusal  string
}

// Each log is applied to a new shard, with a restart after each entry. The golden file has the states.
func TestOutcomeOfRestores(t *testing.T) {
	const restoring = "a restore is filling"
	otherThreshold := beginRestore(1)
	otherThreshold.Revision++
	split := shard.Command{Kind: shard.KindSplit, Key: key("m"), ConfVersion: 1, Child: 8}
	s := goldentest.NewSamples(t, "v6_outcome_of_restores", *update)
	for _, log := range [][]restoreStep{{
		{"rows before the begin", 0, restoreRows(1, "c@5"), "not part of this restore"},
		{"end before the begin", 0, endRestore(1), "not part of this restore"},
		{"begin", 0, beginRestore(1), ""},
		{"begin again", 0, beginRestore(1), ""},
		{"begin of another restore", 0, beginRestore(2), "another restore"},
		{"begin with another threshold", 0, otherThreshold, "another restore"},
		{"rows", 0, restoreRows(1, "d@999 n@5"), ""},
		{"rows again, and below them", 0, restoreRows(1, "c@7 d@999"), ""},
		{"rows of another restore", 0, restoreRows(2, "e@5"), "not part of this restore"},
		{"row at the threshold", 0, restoreRows(1, "e@5 f@1000"), "rows below revision 1000"},
		{"row outside the span", 0, restoreRows(1, "e@5 y@5"), "does not serve this key"},
		{"put while restoring", 1002, put("c", "early"), restoring},
		{"batch while restoring", 1003, batch("-c", "c=early", ""), restoring},
		{"delete of a range while restoring", 1004, deleteRange("b", "x", 10), restoring},
		{"prepare while restoring", 0, ofAttempt(shard.KindPrepare, batch("", "c=early", "")), restoring},
		{"decide while restoring", 1005, ofAttempt(shard.KindDecide, batch("", "c=early", "")), restoring},
		{"fence while restoring", 0, ofAttempt(shard.KindFence, shard.Command{Key: key("c")}), ""},
		{"GC threshold while restoring", 0, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 20}, restoring},
		{"cancel after rows", 0, cancelRestore(1), "cannot be cancelled"},
		{"end of another restore", 0, endRestore(2), "not part of this restore"},
		{"end", 0, endRestore(1), ""},
		{"put with a revision from before the end", 1001, put("c", "stale"), "not larger than the last"},
		{"retry from before the restore", 1006, retry(put("c", "lost"), 1), "undetermined"},
		{"put of a restored key", 1007, put("c", "new"), ""},
		{"delete of a restored key", 1008, remove("d"), ""},
		{"late rows", 0, restoreRows(1, "e@5"), "the restore has ended"},
		{"late begin", 0, beginRestore(1), ""},
		{"late end", 0, endRestore(1), ""},
		{"late cancel", 0, cancelRestore(1), "cannot be cancelled"},
	}, {
		{"begin before a split", 0, beginRestore(1), ""},
		{"rows before a split", 0, restoreRows(1, "n@5"), ""},
		{"split while restoring", 0, split, ""},
	}, {
		{"delete in a new shard", 2, remove("c"), ""},
		{"begin after a write", 0, beginRestore(1), "has been written to"},
	}, {
		{"prepare in a new shard", 0, ofAttempt(shard.KindPrepare, batch("", "c=part", "")), ""},
		{"begin beside a part", 0, beginRestore(1), "has been written to"},
	}, {
		{"cancel before the begin", 0, cancelRestore(1), ""},
		{"begin after the cancel", 0, beginRestore(1), "was cancelled"},
	}, {
		{"begin before a cancel", 0, beginRestore(1), ""},
		{"cancel of another restore", 0, cancelRestore(2), ""},
		{"cancel", 0, cancelRestore(1), ""},
		{"cancel again", 0, cancelRestore(1), ""},
		{"rows after the cancel", 0, restoreRows(1, "c@5"), "the restore has ended"},
		{"end after the cancel", 0, endRestore(1), "not part of this restore"},
		{"put after the cancel", 2, put("c", "new"), ""},
	}} {
		state := userState()
		state.LastRevision = shard.InitialRevision
		f := newFixture(t, state)
		for _, step := range log {
			before := goldenData(t, f)
			res := f.must(shard.AppendCommand(AppendHeader(nil, Header{ClusterVersion: clusterversion.V6, Revision: step.revision, EpochVersion: 2}), &step.command))
			f.end()
			f.restart()
			if (res.Err == nil) != (step.refusal == "") || res.Err != nil && (!strings.Contains(res.Err.Error(), step.refusal) || goldenData(t, f) != before) {
				t.Errorf("%s: %v, want %q", step.name, res.Err, step.refusal)
			}
			if child := res.Child; child != nil && (!child.Restoring() || child.Restore != f.m.State().Restore || child.Versions == 0) {
				t.Errorf("%s: the child is %+v", step.name, child)
			}
			s.Text(step.name, "%s", goldenResult(res))
			s.Text("state after it", "%s, restore %d below %d", goldenState(t, f, state.Descriptor.Span), f.m.State().Restore.ID, f.m.State().Restore.Threshold)
		}
		f.close()
	}
	s.Check()
}

// goldenData returns the digest of all versions.
func goldenData(t *testing.T, f *fixture) string {
	data, _, _ := strings.Cut(goldenState(t, f, shard.UserSpan()), ",")
	return data
}

func TestRestoredKeysGoOnInTheTurnOfTheEnd(t *testing.T) {
	f := newFixture(t, userState())
	defer f.close()
	for _, c := range []shard.Command{beginRestore(1), restoreRows(1, "d@900"), restoreRows(1, "c@5 d@900"), endRestore(1)} {
		f.must(operation(0, 2, c))
	}
	res := f.must(versioned(1002, 1, batch("d@900", "c=new ?b..x", "")))
	f.end()
	if got, want := describe(res), "at 1002 holds [ @1002] [ @0 c=new@1002 d=d@900@900]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got := res.Detail.(*shard.Result).Results[1].Rows[0].KeyMeta; got != (shard.KeyMeta{CreateRevision: 2, Version: 8}) {
		t.Errorf("the put records %+v", got)
	}
}

func TestMalformedRowsRollTheEntryBack(t *testing.T) {
	f := newFixture(t, userState())
	defer f.close()
	f.must(operation(0, 2, beginRestore(1)))
	if _, err := f.more(operation(0, 2, restoreRows(1, "c@0"))); !errors.Is(err, shard.ErrMalformed) || f.m.State().Restoring() {
		t.Errorf("%v, with the state %+v", err, f.m.State())
	}
	f.batch.Close()
}

// largeRows returns a row of key d that is large enough to be ingested.
func largeRows() shard.Command {
	rows := shard.RestoreRows(nil).Append([]byte("d"), make([]byte, shard.RestoreBytes), 900, shard.KeyMeta{CreateRevision: 2, Version: 7})
	return shard.Command{Kind: shard.KindRestore, Restore: 1, Value: rows}
}

func TestRowsAreNotVisibleBeforeTheBegin(t *testing.T) {
	f := newFixture(t, userState())
	defer f.close()
	empty := goldenData(t, f)
	f.must(operation(0, 2, beginRestore(1)))
	f.must(operation(0, 2, largeRows()))
	if goldenData(t, f) != empty {
		t.Error("a row is visible before the turn of the begin has ended")
	}
	f.end()
}

func TestIngestedKeysGoOnInTheTurnOfTheEnd(t *testing.T) {
	f := newFixture(t, userState())
	defer f.close()
	f.must(operation(0, 2, beginRestore(1)))
	f.end()
	f.m.committed() // as a look-up earlier in the turn does
	f.must(operation(0, 2, largeRows()))
	f.must(operation(0, 2, endRestore(1)))
	res := f.must(versioned(1002, 1, batch("", "d=new ?b..x", "")))
	f.end()
	if got := res.Detail.(*shard.Result).Results[1].Rows[0].KeyMeta; got != (shard.KeyMeta{CreateRevision: 2, Version: 8}) {
		t.Errorf("the put records %+v", got)
	}
}
