package router_test

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestSubscriptionsOfMergedShardsCoalesce(t *testing.T) {
	w := newBundledHarness(t, 2)
	left, right := w.cluster.ShardOf(shard.UserKey([]byte("a"))), w.cluster.ShardOf(shard.UserKey([]byte("ü")))
	w.cluster.Change(func() {
		merged := left.Descriptor.Clone()
		merged.Span.End = right.Descriptor.Span.End
		merged.Epoch = shard.Epoch{Version: right.Descriptor.Epoch.Version + 9, ConfVersion: right.Descriptor.Epoch.ConfVersion + 9}
		left.Descriptor = merged
		*right = *left
	})
	for _, key := range []string{"a", "ü"} {
		w.attemptFor(key).fail(&shard.WrongShardError{Descriptors: []shard.Descriptor{left.Descriptor}})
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
