package machine

import (
	"bytes"
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func splitAt(key string, child shard.ID) shard.Command {
	return shard.Command{Kind: shard.KindSplit, Key: []byte("\x02" + key), Child: child, ConfVersion: 1, ChildKeys: 1, ChildBytes: 1000}
}

// After a split, parent and child have the GC threshold and last revision of before, and an
// epoch version more. The child gets the size that the command names.
func TestSplit(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	b.must(versioned(5, 1, put("k", "v")))
	b.must(versioned(9, 2, put("m", "v")))
	b.must(operation(0, 2, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 5}))
	before := *b.m.State()
	res := b.must(operation(0, 2, splitAt("m", 12)))
	if res.Err != nil || res.Child == nil {
		t.Fatalf("%+v", res)
	}
	parent, child := &b.m.State().Descriptor, &res.Child.Descriptor
	switch {
	case parent.ID != 7 || string(parent.Span.Start) != "\x02b" || string(parent.Span.End) != "\x02m",
		child.ID != 12 || string(child.Span.Start) != "\x02m" || string(child.Span.End) != "\x02y",
		parent.Epoch != shard.Epoch{Version: 3, ConfVersion: 1} || child.Epoch != parent.Epoch,
		len(child.Replicas) != 1 || child.Replicas[0] != parent.Replicas[0] || child.NextReplica != parent.NextReplica:
		t.Errorf("%+v and %+v", parent, child)
	}
	if s := res.Child; s.LastRevision != 9 || s.GCThreshold != 5 || s.Versions != 1 || s.Bytes != before.Bytes {
		t.Errorf("the child is %+v, the parent was %+v", s, before)
	}
	if s := b.m.State(); s.LastRevision != 9 || s.GCThreshold != 5 {
		t.Errorf("the parent is %+v", s)
	}
	b.end()
	b.restart()
	if end := b.m.State().Descriptor.Span.End; string(end) != "\x02m" {
		t.Errorf("after a restart the parent ends at %q", end)
	}
}

// An operation that was proposed before a split and follows it in the log has no effect,
// whichever side its keys are on: another shard may serve them by now.
func TestOldEpochProposalAppliesAfterSplit(t *testing.T) {
	for _, sameEntry := range []bool{true, false} {
		b := newFixture(t, userState())
		b.must(versioned(5, 1, put("k", "v")))
		b.must(operation(0, 2, splitAt("m", 12)))
		state := *b.m.State()
		late := [][]byte{operation(0, 2, splitAt("p", 13)), operation(0, 2, splitAt("d", 13)), operation(0, 2, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 5})}
		for i, c := range []shard.Command{put("n", "w"), put("k", "w"), deleteRange("k", "z", 10), batch("", "k=w", "")} {
			late = append(late, operation(shard.Revision(20+i), 2, c))
		}
		for i, op := range late {
			apply := b.apply
			if sameEntry {
				apply = b.more
			}
			res, err := apply(op)
			var wrong *shard.WrongShardError
			if err != nil || !errors.As(res.Err, &wrong) || len(wrong.Descriptors) != 1 || wrong.Descriptors[0].Epoch.Version != 3 || res.Child != nil {
				t.Errorf("operation %d: %+v, %v", i, res, err)
			}
		}
		if now := *b.m.State(); now.LastRevision != state.LastRevision || now.Versions != state.Versions || now.Descriptor.Epoch != state.Descriptor.Epoch {
			t.Errorf("the state is %+v, was %+v", now, state)
		}
		b.end()
		v := b.engine.NewView()
		for _, key := range []string{"\x02n", "\x02k"} {
			if value, rev, _, err := v.Get([]byte(key), shard.MaxRevision); rev > 5 || err != nil {
				t.Errorf("%q is %q at %d, %v", key, value, rev, err)
			}
		}
		v.Close()
		b.close()
	}
}

// Refusals are alike on every replica and change nothing.
func TestSplitRefusals(t *testing.T) {
	joint := userState()
	joint.Descriptor.Replicas = []shard.Replica{{ID: 1, Node: 1, Role: shard.Outgoing}, {ID: 2, Node: 2, Role: shard.Incoming}}
	joint.Descriptor.NextReplica = 3
	otherConf := splitAt("m", 12)
	otherConf.ConfVersion = 2
	long := splitAt("m", 12)
	long.Key = append([]byte("\x02m"), bytes.Repeat([]byte("x"), shard.StartKeyBytesMax-1)...)
	for name, c := range map[string]struct {
		joint bool
		c     shard.Command
	}{
		"at the start": {c: splitAt("b", 12)}, "at the end": {c: splitAt("y", 12)}, "below": {c: splitAt("a", 12)}, "above": {c: splitAt("z", 12)},
		"own ID": {c: splitAt("m", 7)}, "no ID": {c: splitAt("m", 0)}, "the meta shard's": {c: splitAt("m", shard.MetaID)},
		"another configuration": {c: otherConf}, "long": {c: long}, "joint": {joint: true, c: splitAt("m", 12)},
	} {
		s := userState()
		if c.joint {
			s = joint
		}
		b := newFixture(t, s)
		if res := b.must(operation(0, 2, c.c)); res.Err == nil || res.Child != nil || b.m.State().Descriptor.Epoch.Version != 2 {
			t.Errorf("%s: %+v, %+v", name, res, b.m.State())
		}
		b.close()
	}
	b := newFixture(t, systemState())
	defer b.close()
	split := splitAt("m", 12)
	split.Key = []byte("\x01m")
	if res := b.must(operation(0, 2, split)); res.Err == nil || res.Child != nil {
		t.Errorf("the meta shard: %+v", res)
	}
}

// If an entry fails after a split in it, the descriptor is that of before the entry.
func TestSplitIsRolledBack(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	b.must(operation(0, 2, splitAt("m", 12)))
	if _, err := b.more([]byte("nonsense")); err == nil {
		t.Fatal("nonsense was applied")
	}
	if d := b.m.State().Descriptor; d.Epoch.Version != 2 || string(d.Span.End) != "\x02y" {
		t.Errorf("%+v", d)
	}
}
