package envtest

import (
	"testing"
	"time"
)

func TestOrderOfStepsAndTimers(t *testing.T) {
	e, got := New(1), ""
	note := func(s string) func() { return func() { got += s } }
	q := e.NewQueue("q")
	e.AfterFunc(2*time.Second, q, note("f"))
	e.After(time.Second, func() { q.Submit(note("e")) })
	e.After(time.Second, note("d"))
	stopped := e.After(time.Second, note("stopped"))
	e.After(0, note("c"))
	q.Submit(note("a"))
	e.Submit(note("b"))
	if !stopped.Stop() || stopped.Stop() {
		t.Error("Stop does not report whether the timer was pending")
	}
	if steps := e.Drain(); steps != 2 || got != "ab" || e.Timers() != 4 {
		t.Errorf("Drain ran %d steps, %q, and left %d timers", steps, got, e.Timers())
	}
	if e.Advance(1500 * time.Millisecond); got != "abcde" || e.Now() != 1500*time.Millisecond || e.Pending() != 1 {
		t.Errorf("%q at %v, %d pending", got, e.Now(), e.Pending())
	}
	if !e.Step() || e.Step() || got != "abcdef" || e.Now() != 2*time.Second {
		t.Errorf("%q at %v", got, e.Now())
	}
}

func TestShuffleKeepsTheOrderOfEachQueue(t *testing.T) {
	orders := map[string]bool{}
	for seed := range uint64(32) {
		e, got := New(seed), ""
		e.Shuffle = true
		e.After(0, func() { got += "." })
		e.Submit(func() { got += "a" })
		e.Submit(func() { got += "b" })
		e.NewQueue("q").Submit(func() { got += "x" })
		e.Advance(0)
		orders[got] = true
	}
	if len(orders) != 3 || !orders["xab."] || !orders["axb."] || !orders["abx."] {
		t.Error(orders)
	}
}
