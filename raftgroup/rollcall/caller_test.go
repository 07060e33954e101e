package rollcall

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
)

const self shard.NodeID = 1

const incarnation, firstEpoch = 7, 100

// harness surrounds the caller of node 1. Node n is n microseconds away.
type harness struct {
	*Caller
	env     *envtest.Env
	sent    []sent
	newest  shard.Revision
	granted uint64
	silent  map[shard.NodeID]bool // its support has run out
}

type sent struct {
	node shard.NodeID
	Message
}

func newHarness() *harness {
	h := &harness{env: envtest.New(1), silent: map[shard.NodeID]bool{}}
	h.Caller = NewCaller(Config{Node: self, Incarnation: incarnation, Env: h.env, Queue: h.env,
		Send:           func(node shard.NodeID, m Message) { h.sent = append(h.sent, sent{node, m}) },
		NewestRevision: func() shard.Revision { return h.newest },
		Granted:        func(shard.NodeID) uint64 { return h.granted },
		Received: func(node shard.NodeID) (uint64, time.Duration) {
			if h.silent[node] || node == self {
				return 0, 0
			}
			return firstEpoch, time.Duration(node) * time.Microsecond
		},
	})
	return h
}

// group returns the promises of voters on some nodes to a leader on node 1.
func group(followers ...shard.NodeID) []Promise {
	promises := []Promise{{Node: self, Incoming: true, Outgoing: true}}
	for _, node := range followers {
		promises = append(promises, Promise{Node: node, Epoch: firstEpoch, Incoming: true, Outgoing: true})
	}
	return promises
}

type outcome int

const (
	waiting outcome = iota
	confirmed
	failed
)

func (h *harness) claim(promises []Promise, revision shard.Revision) *outcome {
	o := new(outcome)
	done := func(ok bool) {
		if *o != waiting {
			panic("a claim has two outcomes")
		}
		if *o = failed; ok {
			*o = confirmed
		}
	}
	if h.Confirm(promises, revision, done) {
		done(true)
	}
	h.Flush()
	return o
}

// take returns the messages that were sent since its last call, which must be for these nodes.
func (h *harness) take(t *testing.T, nodes ...shard.NodeID) []sent {
	t.Helper()
	all := h.sent
	h.sent = nil
	var got []shard.NodeID
	for _, s := range all {
		got = append(got, s.node)
	}
	if slices.Sort(got); !slices.Equal(got, nodes) {
		t.Fatalf("sent %+v, want messages for the nodes %v", all, nodes)
	}
	return all
}

func (h *harness) answer(epoch uint64, calls ...sent) {
	for _, call := range calls {
		call.Kind, call.Epoch = KindAnswer, epoch
		h.Receive(call.node, call.Message)
	}
}

func want(t *testing.T, want outcome, claims ...*outcome) {
	t.Helper()
	for i, o := range claims {
		if *o != want {
			t.Fatalf("claim %d has outcome %d, want %d", i, *o, want)
		}
	}
}

func TestNearestQuorumIsCalled(t *testing.T) {
	joint := group(2, 3, 4, 5)
	joint[1].Outgoing, joint[2].Outgoing, joint[3].Incoming, joint[4].Incoming = false, false, false, false
	withLearner := append(group(3, 4), Promise{Node: 2, Epoch: firstEpoch})
	for name, c := range map[string]struct {
		promises []Promise
		called   []shard.NodeID
	}{
		"one voter": {group(), nil}, "three": {group(9, 4), []shard.NodeID{4}},
		"five": {group(9, 4, 20, 6), []shard.NodeID{4, 6}}, "a learner": {withLearner, []shard.NodeID{3}},
		"joint": {joint, []shard.NodeID{2, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness()
			o := h.claim(c.promises, 0)
			for _, call := range h.take(t, c.called...) {
				want(t, waiting, o)
				h.answer(firstEpoch, call)
			}
			want(t, confirmed, o)
			h.env.Advance(time.Second)
			h.Tick()
			h.take(t)
			if h.env.Timers() != 0 || h.Calls() != uint64(len(c.called)) {
				t.Errorf("%d timers are left after %d calls", h.env.Timers(), h.Calls())
			}
		})
	}
}

func TestClaimsShareTheNextCall(t *testing.T) {
	h := newHarness()
	early := h.claim(group(2, 3), 0)
	first := h.take(t, 2)
	late, later := h.claim(group(2, 3), 0), h.claim(group(2, 4), 0)
	h.take(t)
	h.answer(firstEpoch, first...)
	h.answer(firstEpoch, first...) // repeated
	want(t, confirmed, early)
	want(t, waiting, late, later)
	h.answer(firstEpoch, h.take(t, 2)...)
	want(t, confirmed, late, later)
}

func TestLatePeerDelaysOneClaim(t *testing.T) {
	h := newHarness()
	o := h.claim(group(2, 3), 0)
	lost := h.take(t, 2)
	h.env.Advance(lateAfter)
	h.answer(firstEpoch, h.take(t, 3)...)
	want(t, confirmed, o)

	o = h.claim(group(2, 3), 0)
	calls := h.take(t, 2, 3)
	h.answer(firstEpoch, calls[1])
	want(t, confirmed, o)

	h.answer(firstEpoch, lost[0], calls[0])
	h.claim(group(2, 3), 0)
	h.take(t, 2)
}

func TestTimerCallsNobodyInPlaceOfAPunctualPeer(t *testing.T) {
	h := newHarness()
	for range 10 {
		o := h.claim(group(2, 3), 0)
		h.env.Advance(lateAfter * 2 / 3)
		h.answer(firstEpoch, h.take(t, 2)...)
		want(t, confirmed, o)
	}
	h.claim(group(2, 3), 0)
	h.env.Advance(2 * lateAfter)
	h.take(t, 2, 3)
}

func TestPeerWithoutSupportIsNotCalled(t *testing.T) {
	h := newHarness()
	h.silent[2] = true
	h.claim(group(2, 3), 0)
	h.env.Advance(time.Second)
	h.take(t, 3)
}

func TestClaimWithoutSupportFailsSoon(t *testing.T) {
	h := newHarness()
	h.silent[2], h.silent[3] = true, true
	o := h.claim(group(2, 3), 0)
	h.env.Advance(lateAfter)
	want(t, failed, o)
}

func TestCallsToDistantPeersOverlap(t *testing.T) {
	h := newHarness()
	early := h.claim(group(2, 3), 0)
	h.env.Advance(10 * lateAfter)
	first := h.take(t, 2, 3)
	late := h.claim(group(2, 3), 0)
	second := h.take(t, 2, 3)
	later := h.claim(group(2, 3), 0)
	h.take(t)
	h.env.Advance(lateAfter)
	third := h.take(t, 2, 3)
	for i, o := range []*outcome{early, late, later} {
		want(t, waiting, o)
		h.answer(firstEpoch, [][]sent{first, second, third}[i]...)
		want(t, confirmed, o)
	}
}

func TestLostCallsAreRepeatedAndGivenUp(t *testing.T) {
	h := newHarness()
	o := h.claim(group(2, 3), 0)
	h.env.Advance(time.Second)
	h.take(t, 2, 3)
	for range claimTicksMax - 1 {
		h.Tick()
		h.env.Advance(time.Second)
		h.take(t, 2, 3)
	}
	want(t, waiting, o)
	h.Tick()
	want(t, failed, o)
}

func TestClaimFailsWhenItsQuorumHasContradicted(t *testing.T) {
	h := newHarness()
	o := h.claim(group(2, 3), 0)
	h.answer(0, h.take(t, 2)...)
	want(t, waiting, o)
	h.env.Advance(lateAfter)
	h.answer(firstEpoch+1, h.take(t, 3)...)
	want(t, failed, o)
}

func TestAnswerToAnEarlierProcessIsIgnored(t *testing.T) {
	h := newHarness()
	h.Receive(2, Message{Kind: KindAnswer, Incarnation: incarnation - 1, Number: 1000, Epoch: firstEpoch})
	want(t, waiting, h.claim(group(2, 3), 0))
}

func TestAnswerConfirmsLaterClaimsUpToItsRevision(t *testing.T) {
	h := newHarness()
	h.newest = 900
	h.claim(group(2, 3), 0)
	call := h.take(t, 2)
	during := h.claim(group(2, 4), 900)
	h.answer(firstEpoch, call...)
	want(t, confirmed, during, h.claim(group(2, 5), 900))
	h.take(t)
	for _, c := range []struct {
		promises []Promise
		want     shard.Revision
	}{{group(2, 3), 900}, {group(3, 4), 0}, {group(2, 3, 4, 5), 0}, {group(), shard.MaxRevision}} {
		if got := h.ConfirmedRevision(c.promises); got != c.want {
			t.Errorf("%+v are confirmed up to %d, want %d", c.promises, got, c.want)
		}
	}
	want(t, waiting, h.claim(group(2, 3), 901), h.claim(group(2, 3), 0), h.claim(group(3, 4), 900))
}

func TestCallIsAnsweredAndIsAVoucher(t *testing.T) {
	h := newHarness()
	h.newest, h.granted = 950, 55
	h.Receive(2, Message{Kind: KindCall, Incarnation: 3, Number: 1000, Revision: 900, Epoch: firstEpoch})
	answer := Message{Kind: KindAnswer, Incarnation: 3, Number: 1000, Revision: 950, Epoch: 55}
	if got := h.take(t, 2)[0].Message; got != answer {
		t.Errorf("answered %+v, want %+v", got, answer)
	}
	want(t, confirmed, h.claim(group(2, 3), 900))
	want(t, waiting, h.claim(group(2, 3), 0))
}

func TestNewCallerVouchesAndTrustsNoClock(t *testing.T) {
	h := newHarness()
	h.granted = 55
	if h.Vouch(2); h.take(t, 2)[0].Epoch != 55 || h.Trust() != Never {
		t.Errorf("a node that has not read the setting trusts its clock %v", h.Trust())
	}
}

// Messages are delayed, repeated and lost, while epochs end and revisions are allocated. A claim that is confirmed must
// have had its quorum when it was made, or else when its revision was allocated.
func TestOnlyTrueClaimsAreConfirmed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newHarness()
		followers := []shard.NodeID{2, 3, 4, 5}[:2*rapid.IntRange(1, 2).Draw(t, "pairs")]
		ended := map[shard.NodeID]bool{}
		hasQuorum := func() bool {
			return HasQuorum(self, group(followers...), func(p Promise) bool { return !ended[p.Node] })
		}
		epochOf := func(node shard.NodeID) uint64 {
			if ended[node] {
				return firstEpoch + 1
			}
			return firstEpoch
		}
		var answers []sent
		var forbidden []*outcome
		var lastWithQuorum shard.Revision
		t.Repeat(map[string]func(*rapid.T){
			"allocate": func(*rapid.T) {
				if h.newest++; hasQuorum() {
					lastWithQuorum = h.newest
				}
			},
			"claim": func(t *rapid.T) {
				revision := shard.Revision(rapid.IntRange(0, int(h.newest)).Draw(t, "revision"))
				if o := h.claim(group(followers...), revision); !hasQuorum() && (revision == 0 || revision > lastWithQuorum) {
					forbidden = append(forbidden, o)
				}
			},
			"end": func(t *rapid.T) { ended[rapid.SampledFrom(followers).Draw(t, "node")] = true },
			"answer": func(t *rapid.T) {
				if len(h.sent) > 0 {
					s := rapid.SampledFrom(h.sent).Draw(t, "call")
					s.Kind, s.Epoch = KindAnswer, epochOf(s.node)
					answers = append(answers, s)
				}
			},
			"vouch": func(t *rapid.T) {
				node := rapid.SampledFrom(followers).Draw(t, "node")
				answers = append(answers, sent{node, Message{Kind: KindVoucher, Revision: h.newest, Epoch: epochOf(node)}})
			},
			"deliver": func(t *rapid.T) {
				if len(answers) > 0 {
					s := rapid.SampledFrom(answers).Draw(t, "answer")
					h.Receive(s.node, s.Message)
				}
			},
			"wait": func(*rapid.T) { h.env.Advance(lateAfter) },
			"tick": func(*rapid.T) { h.Tick() },
			"": func(t *rapid.T) {
				if slices.ContainsFunc(forbidden, func(o *outcome) bool { return *o == confirmed }) {
					t.Fatal("a claim is confirmed although a successor may have been elected")
				}
			},
		})
	})
}
