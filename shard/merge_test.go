package shard

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// neighbours returns shard 7 over [a, m) and shard 9 over [m, z), on the same nodes.
func neighbours() (left, right Descriptor) {
	left = Descriptor{ID: 7, Span: Span{Start: []byte("\x02a"), End: []byte("\x02m")}, Epoch: Epoch{Version: 3, ConfVersion: 20},
		Replicas: []Replica{{1, 11, Voter}, {2, 12, Voter}}, NextReplica: 3}
	right = Descriptor{ID: 9, Span: Span{Start: []byte("\x02m"), End: []byte("\x02z")}, Epoch: Epoch{Version: 8, ConfVersion: 4},
		Replicas: []Replica{{2, 12, Voter}, {5, 11, Voter}}, NextReplica: 6, Mergeable: true}
	return left, right
}

func beginMerge(left, right *Descriptor) Command {
	c := NewMerge(left, right)
	c.Kind = KindBeginMerge
	return c
}

func commitMerge(right *Descriptor) Command {
	return Command{Kind: KindCommitMerge, Merge: &MergeCommand{ID: right.Merge.ID, Right: *right}}
}

func after(t testing.TB, d Descriptor, c Command) Descriptor {
	t.Helper()
	next, err := d.AfterMergeCommand(&c)
	if err != nil {
		t.Fatalf("%s: %v", c.Kind.Name(), err)
	}
	return next
}

// midMerge returns the neighbours when left is open and right is frozen.
func midMerge(t testing.TB) (open, frozen Descriptor) {
	left, right := neighbours()
	open = after(t, left, beginMerge(&left, &right))
	return open, after(t, right, open.MergeStep(KindFreeze))
}

func TestMergedDescriptor(t *testing.T) {
	open, frozen := midMerge(t)
	want, _ := neighbours()
	want.Span.End, want.Epoch = frozen.Span.End, Epoch{Version: 9, ConfVersion: 22}
	merged := after(t, open, commitMerge(&frozen))
	if !reflect.DeepEqual(merged, want) {
		t.Errorf("merged %+v, want %+v", merged, want)
	}
	if _, right := neighbours(); !merged.Absorbed(&frozen) || !merged.Absorbed(&right) || merged.Absorbed(&open) || frozen.Absorbed(&merged) {
		t.Error("the merged shard has absorbed right, and nothing else has happened")
	}
	split := Split{Shard: merged.ID, Epoch: merged.Epoch, Key: frozen.Span.Start, Child: 10}
	_, child, err := split.Apply(&merged)
	if err != nil || merged.Absorbed(&child) || !child.Absorbed(&frozen) {
		t.Errorf("after a split at the same key: %+v, %v", child, err)
	}
}

func TestMergeCarriesRecovery(t *testing.T) {
	open, frozen := midMerge(t)
	frozen.NextReplica, frozen.Epoch.ConfVersion = frozen.NextReplica+RecoveryJump, frozen.Epoch.ConfVersion+RecoveryJump
	if merged := after(t, open, commitMerge(&frozen)); open.WasRecovered() || !merged.WasRecovered() || frozen.GaveUp(&merged) {
		t.Errorf("merged %+v", merged)
	}
}

func TestBeginIsRefused(t *testing.T) {
	for want, change := range map[string]func(left, right *Descriptor){ //order-free: each is checked on its own
		"an operator chose its start key": func(_, right *Descriptor) { right.Mergeable = false },
		"it has changed in the meantime":  func(left, _ *Descriptor) { left.Epoch.ConfVersion++ },
		"and is at epoch 4.20":            func(left, _ *Descriptor) { left.Epoch.Version, left.Span.End = 4, []byte("\x02c") },
		"one of its replicas is moving":   func(left, _ *Descriptor) { left.Replicas[0].Role = Learner },
		"shard 9 is not ready for this":   func(_, right *Descriptor) { right.Replicas[0].Role = Outgoing },
		"are on other nodes":              func(_, right *Descriptor) { right.Replicas[0].Node = 13 },
		"than those of shard 9":           func(_, right *Descriptor) { right.Replicas = right.Replicas[:1] },
		"shards 9 and 10 has not ended":   func(_, right *Descriptor) { right.Merge = Merge{Phase: MergeAborted, ID: MergeID{9, 1}, Right: 10} },
		"shards 6 and 7 has not ended":    func(left, _ *Descriptor) { left.Merge = Merge{Phase: MergeFrozen, ID: MergeID{6, 1}, Right: 7} },
	} {
		left, right := neighbours()
		c := beginMerge(&left, &right)
		change(&left, &c.Merge.Right)
		var notReady *NotReadyError
		if _, err := left.AfterMergeCommand(&c); !errors.As(err, &notReady) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// Each command may arrive in each phase. A command of the next merge stands for all of other merges.
func TestMergeCommandsInEveryPhase(t *testing.T) {
	left, right := neighbours()
	open, frozen := midMerge(t)
	aborted := after(t, open, open.MergeStep(KindAbortMerge))
	ended, thawed := after(t, aborted, open.MergeStep(KindEndMerge)), after(t, frozen, open.MergeStep(KindThaw))
	openAgain := after(t, ended, beginMerge(&ended, &thawed))
	frozenAgain := after(t, thawed, openAgain.MergeStep(KindFreeze))
	fenced := after(t, right, open.MergeStep(KindThaw))

	lefts, rights := []Descriptor{left, open, aborted, ended, openAgain}, []Descriptor{right, frozen, thawed, fenced, frozenAgain}
	for _, c := range []struct {
		command Command
		shards  []Descriptor
		want    string
	}{
		{beginMerge(&left, &right), lefts, "open refused refused refused refused"},
		{commitMerge(&frozen), lefts, "refused none refused refused refused"},
		{open.MergeStep(KindAbortMerge), lefts, "refused aborted refused refused refused"},
		{open.MergeStep(KindEndMerge), lefts, "refused refused none refused refused"},
		{open.MergeStep(KindFreeze), rights, "frozen same refused refused refused"},
		{open.MergeStep(KindThaw), rights, "none none same same same"},
	} {
		var got []string
		for _, d := range c.shards {
			switch next, err := d.AfterMergeCommand(&c.command); {
			case err != nil:
				got = append(got, "refused")
			case next.Epoch == d.Epoch && next.Merge == d.Merge:
				got = append(got, "same")
			case next.Epoch.ConfVersion > d.Epoch.ConfVersion:
				got = append(got, next.Merge.Phase.String())
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", c.command.Kind.Name(), got, c.want)
		}
	}
}

func TestNoOtherChangeDuringAMerge(t *testing.T) {
	open, frozen := midMerge(t)
	for _, d := range []Descriptor{open, frozen, after(t, open, open.MergeStep(KindAbortMerge))} {
		var notReady *NotReadyError
		if err := d.CheckSplit(append(d.Span.Start, 'x')); !errors.As(err, &notReady) {
			t.Errorf("a split while %v: %v", d.Merge.Phase, err)
		}
		change := MembershipChange{Shard: d.ID, Epoch: d.Epoch, Changes: []Change{{Kind: AddLearner, Replica: d.NextReplica, Node: 13}}}
		next, err := change.Apply(&d)
		if repairs := d.Merge.Phase == MergeAborted; repairs && next.Merge != d.Merge || !repairs && !errors.As(err, &notReady) {
			t.Errorf("a new learner while %v: %+v, %v", d.Merge.Phase, next, err)
		}
	}
}

func TestKeep(t *testing.T) {
	_, right := neighbours()
	open, frozen := midMerge(t)
	keep := NewKeep(&right)
	kept := after(t, right, keep)
	if kept.Mergeable || after(t, kept, keep).Epoch != kept.Epoch {
		t.Errorf("kept, and kept again: %+v", kept)
	}
	release := NewKeep(&kept)
	release.Mergeable = true
	released := after(t, kept, release)
	inside := NewKeep(&right)
	inside.Key = []byte("\x02n")
	for what, c := range map[string]struct { //order-free: each is checked on its own
		shard   Descriptor
		command Command
	}{
		"a late keep":            {released, keep},
		"a keep while frozen":    {frozen, NewKeep(&frozen)},
		"a keep of no border":    {right, inside},
		"a freeze after a keep":  {kept, open.MergeStep(KindFreeze)},
		"a freeze after release": {released, open.MergeStep(KindFreeze)},
	} {
		if next, err := c.shard.AfterMergeCommand(&c.command); err == nil {
			t.Errorf("%s leaves %+v", what, next)
		}
	}
}

// mergeCommands returns a command of each kind, as it is decoded.
func mergeCommands(t testing.TB) []Command {
	left, right := neighbours()
	open, frozen := midMerge(t)
	begin, freeze, commit := beginMerge(&left, &right), open.MergeStep(KindFreeze), commitMerge(&frozen)
	begin.Revision, begin.EvenIfKept, freeze.Revision = 300, true, 301
	commit.Merge.Frozen = FrozenState{LastRevision: 301, GCThreshold: 200, Versions: 40, Bytes: 5000, Fence: AttemptID{250, 11, 2}, Restore: Restore{ID: 77, Threshold: 100}}
	return []Command{NewMerge(&left, &right), begin, freeze, commit, open.MergeStep(KindAbortMerge), open.MergeStep(KindThaw), open.MergeStep(KindEndMerge),
		NewKeep(&right), open.MergeStep(KindMergeReady), {Kind: KindSplit, Key: []byte("\x02c"), ConfVersion: 20, Child: 10, Mergeable: true}}
}

func TestFormatOfMerges(t *testing.T) {
	s := goldentest.NewSamples(t, "v6_merges", *update)
	for _, c := range mergeCommands(t) {
		var got Command
		if err := DecodeCommand(s.Bytes(c.Kind.Name(), AppendCommand(nil, &c)), &got); err != nil || !sameCommand(&got, &c) {
			t.Errorf("%s: decoded %+v, %v", c.Kind.Name(), got, err)
		}
		if err := got.Check(); (err == nil) != (c.Kind.Sender() == SenderNode) {
			t.Errorf("%s as a request: %v", c.Kind.Name(), err)
		}
	}
	left, right := neighbours()
	open, frozen := midMerge(t)
	for _, d := range []Descriptor{left, right, open, frozen, after(t, open, open.MergeStep(KindAbortMerge))} {
		name := fmt.Sprintf("descriptor of shard %d, %v", d.ID, d.Merge.Phase)
		if got, err := DecodeReplicatedDescriptor(s.Bytes(name, AppendReplicatedDescriptor(nil, &d))); err != nil || !reflect.DeepEqual(got, d) {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
		if got, err := DecodeDescriptor(AppendDescriptor(nil, &d)); err != nil || !sameDescriptor(&got, &d) {
			t.Errorf("%s: a client decodes %+v, %v", name, got, err)
		}
	}
	s.Check()
}

func FuzzDecodeReplicatedDescriptor(f *testing.F) {
	left, right := neighbours()
	open, frozen := midMerge(f)
	for _, d := range []Descriptor{left, right, open, frozen} {
		f.Add(AppendReplicatedDescriptor(nil, &d))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := DecodeReplicatedDescriptor(b)
		if refused(t, err) {
			return
		}
		if again, err := DecodeReplicatedDescriptor(AppendReplicatedDescriptor(nil, &d)); err != nil || !reflect.DeepEqual(d, again) {
			t.Fatalf("%+v became %+v, %v", d, again, err)
		}
	})
}
