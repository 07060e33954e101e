package router_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// bundleQuestion is a question that a node has got for a watch's bundle.
type bundleQuestion struct {
	address string
	watch   uint64
	wanted  shard.Revision
}

// newBundledHarness returns a watch whose subscriptions are all members, and whose events are exclusive.
func newBundledHarness(t *testing.T, shards int) *watchHarness {
	w := newWatchHarness(t, shards, 0)
	for _, a := range w.attempts {
		a.member, a.exclusiveFrom = true, 1
		a.send(1, 0)
	}
	return w
}

// answerQuestions answers the open questions for bundles, and returns their number.
func (w *watchHarness) answerQuestions() int {
	questions := w.questions
	w.questions = nil
	for _, q := range questions {
		w.net.SendResponses(q.address, shard.Response{Result: shard.Result{Revision: q.wanted, Count: q.watch}})
	}
	w.env.Advance(time.Millisecond)
	return len(questions)
}

func (a *watchAttempt) key() string { return string(a.span.Start[1:]) + "k" }

// put sends an event and lets little time pass.
func (a *watchAttempt) put(revision shard.Revision) {
	a.w.net.SendResponses(a.address, a.response(revision, revision, a.key()))
	a.w.env.Advance(time.Millisecond)
}

func TestWatchAsksNodesAndNotShards(t *testing.T) {
	w := newBundledHarness(t, 48)
	nodes, busy := map[string]bool{}, w.attempts[7]
	for _, a := range w.attempts {
		nodes[a.address] = true
	}
	busy.put(5)
	busy.put(7)
	for _, revision := range []int{5, 7} {
		if n := w.answerQuestions(); n != len(nodes) {
			t.Fatalf("%d questions to %d nodes", n, len(nodes))
		}
		w.expect(fmt.Sprintf("%s@%d closed %[2]d", busy.key(), revision))
	}
	for _, a := range w.attempts {
		if a.wanted != 0 {
			t.Errorf("a member is asked for %d", a.wanted)
		}
	}
}

func TestAnswerCountsOnlyForMembers(t *testing.T) {
	for name, leave := range map[string]func(*watchAttempt){
		"behind": func(a *watchAttempt) { a.member = false; a.send(3, 0) },
		"failed": func(a *watchAttempt) { a.fail(shard.ErrBusy) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newBundledHarness(t, 12)
			busy, other := w.attempts[0], w.attempts[1]
			busy.put(5)
			leave(other)
			w.answerQuestions()
			w.expect("")
			if other = w.attemptFor(other.key()); other.wanted != 5 || other.after > 3 {
				t.Fatalf("the loose subscription is %+v", other)
			}
			other.send(5, 4, other.key())
			w.expect(fmt.Sprintf("%s@4 %s@5 closed 5", other.key(), busy.key()))
		})
	}
}

func TestExclusiveRevisionsInARowNeedNoQuestion(t *testing.T) {
	w := newBundledHarness(t, 12)
	revision := shard.Revision(2)
	for ; revision < 50; revision++ {
		a := w.attempts[revision%12]
		a.put(revision)
		w.expect(fmt.Sprintf("%s@%d closed %[2]d", a.key(), revision))
	}
	first, second := w.attempts[0], w.attempts[1]
	second.put(51)
	first.put(50)
	if w.expect(fmt.Sprintf("%s@50 %s@51 closed 51", first.key(), second.key())); len(w.questions) > 0 {
		t.Fatalf("questions: %+v", w.questions)
	}
	first.put(53)
	if w.env.Advance(12 * time.Millisecond); w.answerQuestions() == 0 {
		t.Fatal("no question about a gap that stays")
	}
	w.expect(first.key() + "@53 closed 53")
	if first.put(55); w.answerQuestions() == 0 {
		t.Fatal("the next gap is waited for, too")
	}
	w.expect(first.key() + "@55 closed 55")

	second.exclusiveFrom = 57
	second.put(56)
	w.expect("")
	first.put(56)
	w.answerQuestions()
	w.expect(fmt.Sprintf("%s@56 %s@56 closed 56", first.key(), second.key()))
}

func TestWatchAsksOncePerInterval(t *testing.T) {
	w := newWatchHarnessWith(t, 6, router.WatchOptions{After: 1, AskInterval: 50 * time.Millisecond})
	for _, a := range w.attempts {
		a.member = true
		a.send(1, 0)
	}
	busy := w.attempts[0]
	busy.put(5)
	nodes := w.answerQuestions()
	busy.put(7)
	if n := w.answerQuestions(); nodes == 0 || n != 0 {
		t.Fatalf("%d questions, then %d within the interval", nodes, n)
	}
	w.env.Advance(50 * time.Millisecond)
	if n := w.answerQuestions(); n != nodes {
		t.Fatalf("%d questions after the interval, want %d", n, nodes)
	}
	w.watch.RequestProgress(9)
	w.env.Advance(time.Millisecond)
	if n := w.answerQuestions(); n != nodes {
		t.Fatalf("%d questions for progress, want %d", n, nodes)
	}
}
