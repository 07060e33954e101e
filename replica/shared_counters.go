package replica

import (
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// # The simple case
//
// A part holds its counters until its transaction is decided. So transfers between two busy counters in different
// shards commit one at a time, with three log entries each, although one shard would take them all in one entry.
//
// # The rule
//
// Adds commute. So a share that only adds may hold its counters together with others, as with an increment lock in a
// database. Their prepares, decisions and resolves then share entries. A coordinator asks for that only if another of
// its transactions has the same anchor and the same first counter, because the caller's answer takes longer.
//
// Invariant: the parts that hold a counter together are resolved in the order of their revisions.
//
// They have one anchor, so one log has all their decisions, and keeps each until its parts have ended. A resolve names
// the newest earlier decision with a part at the same key, and is refused while that part exists. It is sent again
// after the next one that succeeds. The answer to a KindFence names none, so it ends such a part only if there is no
// decision.
//
// # What breaks
//
//   - The sum that a prepare returns lacks the adds of other parts. So the coordinator reads its caller's result at
//     the revision before the decision, as for a retry.
//   - A decision must know whether an add fails. A part shares only counters that no order of adds lets overflow
//     (shard.LeaveRoomToShare).
//   - There may always be such a part, so other writes need precedence (blocked.go) and reads a revision
//     (blocked.go), as beside any stream of transactions.

// counterPair is the anchor of a transaction, and the first counter of a share that only adds.
type counterPair struct{ anchor, counter string }

// busyCounters counts the attempts of this node's coordinators that have each pair. It is only advice.
type busyCounters struct {
	mu       sync.Mutex
	attempts map[counterPair]int
}

// sharingAttemptsMax bounds the attempts that ask to share. A shard may refuse that for good, and only an attempt that
// does not ask waits there, and gets precedence.
const sharingAttemptsMax = 3

// chooseShared notes the shares that hold their counters together with those of other attempts.
func (t *transaction) chooseShared() {
	s := t.w.r.store
	if t.large || t.w.long || !t.batch.HasAdd() || !s.gate.IsActive(clusterversion.V16) {
		return
	}
	busy := &s.transactions.counters
	busy.mu.Lock()
	defer busy.mu.Unlock()
	for i := range t.others {
		if share := &t.others[i]; share.MayShareCounters() {
			pair := counterPair{string(t.anchor), string(t.keyOf(share))}
			t.answers[i].sharesCounters = busy.attempts[pair] > 0 && t.conflicts < sharingAttemptsMax
			busy.attempts[pair]++
			t.counters = append(t.counters, pair)
		}
	}
}

// releaseCounters is called at the end of an attempt.
func (t *transaction) releaseCounters() {
	if len(t.counters) == 0 {
		return
	}
	busy := &t.w.r.store.transactions.counters
	busy.mu.Lock()
	defer busy.mu.Unlock()
	for _, pair := range t.counters {
		if busy.attempts[pair]--; busy.attempts[pair] == 0 {
			delete(busy.attempts, pair)
		}
	}
	t.counters = nil
}

func (t *transaction) sharesCounters() bool {
	return slices.ContainsFunc(t.answers, func(a shareAnswer) bool { return a.sharesCounters })
}

// answerDecided answers the caller of a transaction that has taken effect.
func (t *transaction) answerDecided(own *shard.Result) {
	res := t.result(own)
	if !t.sharesCounters() || !own.Found || shard.FailedAdd(res.Results) >= 0 { // else the result has no sum of theirs
		t.w.finish(shard.Response{Result: res})
		return
	}
	t.others = nil // the decision ends their parts
	t.releaseKeys()
	t.w.releaseRevision()
	t.readResult(own.Revision)
}
