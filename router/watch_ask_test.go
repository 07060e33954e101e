package router_test

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

func TestAskPause(t *testing.T) {
	for _, c := range []struct{ nodes, shards, ms int }{
		{1, 1, 0}, {9, 256, 0}, {3, 1000, 6}, {24, 1000, 52}, {100, 100, 100}, {3, 100_000, 100},
	} {
		if got := router.AskPause(c.nodes, c.shards); got != time.Duration(c.ms)*time.Millisecond {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestWideWatchPausesBetweenRounds(t *testing.T) {
	const shards = 1500
	w := newWatchHarness(t, shards, 0)
	for _, a := range w.attempts {
		a.member = true
		w.net.SendResponses(a.address, a.response(1, 0))
	}
	w.env.Advance(time.Second)
	expectRound := func(want bool, when string) {
		t.Helper()
		if n := w.answerQuestions(); n > 0 != want {
			t.Fatalf("%d questions %s", n, when)
		}
	}
	busy := w.attempts[shards-1]
	busy.put(5)
	w.questions[0].wanted-- // as if a member had joined after the question
	expectRound(true, "for a lone event")
	expectRound(true, "after an answer that falls short")
	busy.put(7)
	expectRound(false, "within the pause")
	w.env.Advance(router.AskPause(3, shards))
	expectRound(true, "after the pause")

	w.watch.RequestProgress(9)
	w.env.Advance(time.Millisecond)
	expectRound(true, "for progress")

	busy.member = false
	e := shard.Event{EventPosition: shard.EventPosition{Revision: 11, Key: busy.span.Start}}
	e.Value, e.Version, e.CreateRevision = make([]byte, 3<<20), 1, 11
	p := busy.response(11, 0)
	p.Result.Value = shard.AppendEvent(nil, &e, 0)
	w.net.SendResponses(busy.address, p)
	w.env.Advance(time.Millisecond)
	expectRound(true, "for a shard without credit")
}
