package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func contended(start, end string) *conflict {
	span, _ := userSpan([]byte(start), []byte(end))
	return &conflict{contended: span, at: 10}
}

// waited returns how long a transaction waits for its next attempt, which it returns too.
func waited(ctx context.Context, r *repetition, x *conflict, took time.Duration) (time.Duration, *Tx) {
	began, next := time.Now(), &Tx{c: FromRouter(nil), ctx: ctx}
	r.wait(next, x, took)
	return time.Since(began), next
}

func TestOnlyTransactionsThatShareKeysWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all contenders
		place := map[string]*repetition{}
		expect := func(name string, x *conflict, want time.Duration) {
			t.Helper()
			if place[name] == nil {
				place[name] = &repetition{contenders: &all}
			}
			if got, _ := waited(t.Context(), place[name], x, 0); got != want {
				t.Errorf("%s has waited for %v, want %v", name, got, want)
			}
		}
		expect("a", contended("a", "b"), 0)
		expect("c", contended("c", "d"), 0)
		expect("a reader", &conflict{}, 0)
		expect("both", contended("a", "d"), queueWaitMax)
		expect("a later", contended("a", "b"), queueWaitMax)
		place["a"].leave()
		expect("both", contended("a", "d"), queueWaitMax)
		expect("c", contended("x", "y"), 0) // it leaves its queue
		expect("a later", contended("a", "b"), queueWaitMax)
		expect("both", contended("a", "d"), 0)
		place["both"].leave()
		expect("a later", contended("a", "b"), 0)
	})
}

func TestWaitLeavesTimeForAnAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all contenders
		all.join(contended("a", "b").contended)
		for _, x := range []*conflict{contended("a", "b"), {}} { // in a queue, and with pauses
			const took = 20 * time.Millisecond
			ctx, cancel := context.WithTimeout(t.Context(), 900*time.Millisecond)
			deadline, _ := ctx.Deadline()
			r := &repetition{contenders: &all}
			for ; time.Until(deadline) >= took; time.Sleep(took) {
				if waited(ctx, r, x, took); time.Until(deadline) < took {
					t.Fatalf("the wait has left %v", time.Until(deadline))
				}
			}
			cancel()
		}
	})
}

func TestOutdatedHandoverIsIgnored(t *testing.T) {
	for revision, want := range map[Revision]Revision{9: 0, 10: 10} {
		var all contenders
		x := contended("a", "a\x00")
		first := all.join(x.contended)
		second := &repetition{contenders: &all, place: all.join(x.contended)}
		first.left = &handover{fullKey: shard.UserKey([]byte("a")), revision: revision}
		all.leave(first)
		if _, next := waited(t.Context(), second, x, 0); next.snapshot != want {
			t.Errorf("after a conflict at %d and a handover at %d, the snapshot is %d", x.at, revision, next.snapshot)
		}
	}
}

func TestFirstAttemptGivesWayToAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const took = 10 * time.Millisecond
		var all contenders
		all.join(contended("a", "a\x00").contended)
		all.join(contended("x/c", "x/c\x00").contended)
		for _, x := range []struct {
			prefix, read, written string
			want                  time.Duration
		}{
			{"", "a", "a", took}, {"", "a", "b", 0}, {"", "b", "a", 0}, {"", "b", "b", 0},
			{"x/", "c", "c", took}, {"y/", "c", "c", 0},
		} {
			tx, began := &Tx{c: FromRouter(nil).WithPrefix([]byte(x.prefix)), ctx: t.Context()}, time.Now()
			tx.noteRead([]byte(x.read), KeyValue{}, true)
			_ = tx.Put([]byte(x.written), nil)
			(&repetition{contenders: &all}).giveWay(tx, took)
			if time.Since(began) != x.want {
				t.Errorf("%+v: the commit has waited for %v", x, time.Since(began))
			}
		}
	})
}
