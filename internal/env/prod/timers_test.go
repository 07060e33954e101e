package prod

import (
	"runtime"
	"testing"
	"time"
	"weak"
)

func TestLongTimerFiresOrStops(t *testing.T) {
	e := New()
	defer e.Close()
	q, ran := e.NewQueue("timers"), make(chan struct{})
	fired := e.longTimers.afterFunc(0, q, func() { close(ran) })
	pending := e.AfterFunc(time.Hour, q, func() {})
	<-ran
	stops := [...]bool{fired.Stop(), pending.Stop(), pending.Stop()}
	if stops != [...]bool{false, true, false} || len(e.longTimers.submits) > 0 {
		t.Errorf("Stop returns %v, and %d steps are left", stops, len(e.longTimers.submits))
	}
}

func TestCloseFreesTheStepsOfTimers(t *testing.T) {
	e := New()
	q := e.NewQueue("timers")
	arm := func() weak.Pointer[[64]byte] {
		node := new([64]byte)
		e.AfterFunc(time.Hour, q, func() { node[0]++ })
		return weak.Make(node)
	}
	before := arm()
	e.Close()
	after := arm()
	runtime.GC()
	if before.Value() != nil || after.Value() != nil {
		t.Error("a timer of a closed environment keeps its step in memory")
	}
}
