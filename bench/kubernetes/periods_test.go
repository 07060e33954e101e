package kubernetes

import (
	"testing"
	"time"
)

func TestPeriodsShowASlowStretch(t *testing.T) {
	c, p := DefaultConfig(), &periods{}
	c.Duration = 3 * time.Minute
	p.open.Store(&openPeriod{})
	p.open.Load().writes.Record(time.Millisecond)
	p.closeDue(&c, 59*time.Second)
	if len(p.closed) != 0 {
		t.Fatalf("closed early: %v", p.closed)
	}
	p.closeDue(&c, time.Minute)
	p.open.Load().writes.Record(time.Millisecond)
	p.open.Load().lag.Record(time.Second)
	p.closeDue(&c, time.Hour)
	if len(p.closed) != 3 || p.closed[2].EndSeconds != 180 {
		t.Fatalf("%v", p.closed)
	}
	for i, want := range []bool{true, false, false} { // fast, with a late event, without an answer
		got := p.closed[i]
		if fast := got.Ops > 0 && max(got.WriteP99Millis, got.LagP99Millis) < 250; fast != want {
			t.Errorf("period %d: %+v", i, p.closed[i])
		}
	}
}

func TestPeriodsAreBounded(t *testing.T) {
	c, p := DefaultConfig(), &periods{}
	c.Duration = 30 * 24 * time.Hour
	p.open.Store(&openPeriod{})
	p.closeDue(&c, c.Duration)
	if len(p.closed) != periodsMax {
		t.Errorf("%d periods", len(p.closed))
	}
}
