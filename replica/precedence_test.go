package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// preparePuts returns the prepare of a dead attempt that puts some keys. Its anchor lies in shard 7.
func preparePuts(counter uint64, alone bool, keys ...string) shard.Command {
	a := deadAttempt(counter)
	return shard.Command{Kind: shard.KindPrepare, Then: puts(0, "v", keys...).Then, Transaction: &shard.Transaction{
		Attempt: a, Age: a, Anchor: []byte("\x02c"), Alone: alone, Op: shard.OpID{Session: 9, Sequence: counter}}}
}

// behindStuckPart returns a test in which a write has precedence in shard 8. It waits for the part of attempt 60 on
// key g, whose deciding shard never answers.
func behindStuckPart(t *testing.T, waiter shard.Command) (*transactionTest, *fakeGroup, *answer) {
	h := newTransactionTest(t)
	g := h.groups[1]
	h.do(g, preparePuts(60, false, "g"))
	waiting := h.send(target(8), waiter)
	h.settle(claimAgeMax, g)
	h.do(g, preparePuts(61, false, "l")) // the waiter looks again
	h.env.Drain()
	waiting.pending(t)
	if n := h.store.Stats().Precedences; n != 1 {
		t.Fatalf("%d precedences", n)
	}
	return h, g, waiting
}

func TestYoungerPreparesDoNotOvertake(t *testing.T) {
	h, g, wide := behindStuckPart(t, puts(1, "wide", "g", "h", "i"))
	if err := h.send(target(8), preparePuts(1000, false, "h")).response(t).Err; !errors.Is(err, shard.ErrConflict) {
		t.Fatalf("a prepare that may hold other parts: %v", err)
	}
	alone := h.send(target(8), preparePuts(1001, true, "i"))
	h.do(g, preparePuts(1002, false, "j"))
	h.do(g, put("\x02h", "leaves no part"))
	h.settle(resolveDelay, g)
	alone.pending(t)
	h.do(g, resolvePart(60, "g", 0))
	h.settle(resolveDelay, g) // the part of attempt 1001 would block the batch for good
	if err := errors.Join(wide.response(t).Err, alone.response(t).Err); err != nil || h.store.Stats().Precedences != 0 {
		t.Errorf("%v, and %d precedences", err, h.store.Stats().Precedences)
	}
}

func TestOlderAndRepeatedPreparesPassAPrecedence(t *testing.T) {
	h, g, _ := behindStuckPart(t, preparePuts(50, true, "g", "h"))
	h.do(g, preparePuts(40, false, "h"))
	h.do(g, preparePuts(60, false, "g"))
}

func TestPrecedenceLapsesBehindAnOldPart(t *testing.T) {
	h, g, wide := behindStuckPart(t, puts(1, "wide", "g", "h", "i"))
	alone := h.send(target(8), preparePuts(1001, true, "i"))
	h.settle(drainWaitMax/2, g)
	alone.pending(t)
	h.settle(drainWaitMax, g)
	if err := alone.response(t).Err; err != nil {
		t.Fatal(err)
	}
	h.do(g, preparePuts(1002, false, "h")) // it is not given again
	wide.pending(t)
}

// A coordinator that waits for an unavailable shard holds up nobody in its own.
func TestCoordinatorGivesUpItsPrecedence(t *testing.T) {
	h, g, transaction := behindStuckPart(t, puts(1, "wide", "g", "h", "x"))
	h.do(g, resolvePart(60, "g", 0))
	h.settle(resolveDelay, g)
	h.do(g, preparePuts(1000, false, "h"))
	transaction.pending(t)
}

func TestAgeDoesNotFollowTheCounterOfAttempts(t *testing.T) {
	earlier := ageOf(&shard.Command{}, shard.AttemptID{Counter: 90_000, Node: 2}, 500)
	later := ageOf(&shard.Command{}, shard.AttemptID{Counter: 501, Node: 1}, 501)
	repeated := ageOf(&shard.Command{Age: 499}, shard.AttemptID{Counter: 502, Node: 1}, 502)
	if repeated.Compare(earlier) >= 0 || earlier.Compare(later) >= 0 {
		t.Errorf("the ages are %v, %v and %v", repeated, earlier, later)
	}
}

func TestResolveSharesTheEntryOfAPrepare(t *testing.T) {
	h := newTransactionTest(t)
	g := h.partBelow()
	h.send(target(8), resolvePart(50, "j", 4))
	if h.send(target(8), preparePuts(51, false, "k")); len(g.proposals) != 2 {
		t.Errorf("%d proposals", len(g.proposals))
	}
}
