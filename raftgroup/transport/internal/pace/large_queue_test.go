package pace

import (
	"fmt"
	"testing"
	"time"
)

// Snapshots start in the order of arrival, a bounded number at a time. A postponed one
// keeps its place, and others pass it.
func TestLargeQueue(t *testing.T) {
	l := LargeQueue[string]{ActiveMax: 2}
	arrivals := map[string]uint64{}
	take := func(now time.Duration) string {
		task, arrival, ok := l.Start(now)
		if !ok {
			return "-"
		}
		arrivals[task] = arrival
		return task
	}
	expect := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		}
	}
	for _, task := range []string{"a", "b", "c", "d", "e"} {
		l.Add(task)
	}
	expect("the first two", take(0)+take(0)+take(0), "ab-")
	l.Postpone("a", arrivals["a"], 10)
	expect("one postponed", take(0)+take(0), "c-")
	l.Done()
	l.Done()
	expect("its time has come", take(10)+take(10)+take(10), "ad-")
	l.Postpone("d", arrivals["d"], 30)
	l.Postpone("a", arrivals["a"], 20)
	expect("two postponed", take(10)+take(10), "e-")
	expect("the earlier one first", take(30)+take(30), "a-")
	l.Done()
	l.Done()
	expect("the rest", take(30)+take(30), "d-")
	l.Add("f")
	l.Add("g")
	expect("removed", fmt.Sprint(l.Remove(func(s string) bool { return s == "f" })), "[f]")
	expect("what is left", take(30)+take(30), "g-")
	l.Done()
	l.Done()
	if l.active != 0 || len(l.waiting) != 0 {
		t.Errorf("%d are sent, %d wait", l.active, len(l.waiting))
	}
}

// Large snapshots get the rate less what small ones took, and small ones delay them by a
// bounded time only.
func TestPacer(t *testing.T) {
	var p Pacer
	p.SetRate(1000)
	now := time.Hour
	sent := 0
	for end := now + 10*time.Second; now < end; {
		now += p.Reserve(now, 100)
		sent += 100
	}
	if sent < 10_000 || sent > 10_200 {
		t.Errorf("%d bytes in 10 s at 1000 a second", sent)
	}
	now += time.Minute
	first, second := p.Reserve(now, 1000), p.Reserve(now, 1000)
	if first != 0 || second < 900*time.Millisecond || second > time.Second {
		t.Errorf("after a pause the first waits %v, the second %v", first, second)
	}
	now += time.Minute
	p.Charge(now, 500)
	if wait := p.Reserve(now, 1); wait < 400*time.Millisecond || wait > 500*time.Millisecond {
		t.Errorf("after 500 bytes of small ones a large one waits %v", wait)
	}
	now += time.Minute
	for range 100 {
		p.Charge(now, 1000)
	}
	if wait := p.Reserve(now, 1); wait > paceDebtMax+time.Second {
		t.Errorf("after 100 s of small ones a large one waits %v", wait)
	}
	now += time.Minute
	p.SetRate(1 << 40)
	if wait := p.Reserve(now, 1<<20) + p.Reserve(now, 1<<20); wait > time.Millisecond {
		t.Errorf("at a high rate it waits %v", wait)
	}
}
