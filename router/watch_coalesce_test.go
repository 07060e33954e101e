package router_test

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// merge merges the shards of two keys.
func (w *watchHarness) merge(leftKey, rightKey string) shard.Descriptor {
	left, right := w.cluster.ShardOf(shard.UserKey([]byte(leftKey))), w.cluster.ShardOf(shard.UserKey([]byte(rightKey)))
	w.cluster.Change(func() {
		merged := left.Descriptor.Clone()
		merged.Span.End = right.Descriptor.Span.End
		merged.Epoch = shard.Epoch{Version: right.Descriptor.Epoch.Version + 9, ConfVersion: right.Descriptor.Epoch.ConfVersion + 9}
		left.Descriptor = merged
		*right = *left
	})
	return left.Descriptor
}

func TestSubscriptionsOfMergedShardsCoalesce(t *testing.T) {
	w := newBundledHarness(t, 2)
	merged := w.merge("a", "ü")
	for _, key := range []string{"a", "ü"} {
		w.attemptFor(key).fail(&shard.WrongShardError{Descriptors: []shard.Descriptor{merged}})
	}
	low, high := w.attemptFor("a"), w.attemptFor("ü")
	low.member, high.member = true, true
	if low.send(5, 0); low == high || low.cancelled {
		t.Fatal("one subscription replaces two before both are live")
	}
	if high.send(7, 6, "ü"); high.cancelled {
		t.Fatal("a subscription is replaced while it holds an event")
	}
	low.send(6, 0)
	w.answerQuestions()
	w.expect("ü@6 closed 6")
	both := w.attemptFor("a")
	if both != w.attemptFor("ü") || both.after != 6 || !low.cancelled || !high.cancelled {
		t.Fatalf("%+v replaces %+v and %+v", both, low, high)
	}
	both.send(8, 8, "a", "ü")
	w.expect("a@8 ü@8 closed 8")
}

// The parent of a split keeps its events, also those of the child's keys. The child must not ask for them again.
func TestCoalescingRepeatsNoEventFromBeforeASplit(t *testing.T) {
	for _, splits := range [][]string{{"m"}, {"m", "p"}} {
		w := newBundledHarness(t, 2)
		w.attemptFor("x").send(7, 6, "x")
		for _, key := range splits {
			w.cluster.Split(shard.UserKey([]byte(key)))
			w.cluster.Publish()
			w.attemptFor("x").fail(shard.ErrDropped)
		}
		merged := w.merge("x", "ü")
		for _, key := range []string{"x", "ü"} {
			w.attemptFor(key).fail(&shard.WrongShardError{Descriptors: []shard.Descriptor{merged}})
		}
		low, high := w.attemptFor("x"), w.attemptFor("ü")
		low.member, high.member = true, true
		low.send(7, 0)
		if high.send(5, 0); w.attemptFor("x").after < 6 {
			t.Fatalf("after splits at %q the watch asks for x@6 again", splits)
		}
		high.send(7, 0)
		w.answerQuestions()
		w.expect("x@6 closed 6")
		if low.send(8, 0); w.attemptFor("x") != w.attemptFor("ü") {
			t.Errorf("after splits at %q the subscriptions stay apart", splits)
		}
	}
}
