package admission

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

// withdrawsLate is a call whose time runs out after the window has chosen it, and before it is told so.
type withdrawsLate struct {
	*waitingCall
	err error
}

func (c *withdrawsLate) Begin(admitted bool) {
	c.err = c.withdraw(0, ErrOverloaded)
	c.waitingCall.Begin(admitted)
}

// The caller of a withdrawn call has its error, and never leaves the window.
func TestWithdrawnCallFreesItsPlace(t *testing.T) {
	const capacity = 1000
	w := overload.NewWindow(overload.WindowConfig{
		Monitor: &overload.Monitor{Now: func() time.Duration { return time.Second }},
		After:   func(time.Duration, func()) {},
		Burst:   func() int { return capacity },
	})
	ticket := overload.Ticket{Caller: new(overload.Caller), Cost: capacity}
	if admitted, _ := w.Enter(ticket); !admitted {
		t.Fatal("an empty window is full")
	}
	if admitted, _ := w.Enter(ticket); admitted {
		t.Fatal("a full window has room")
	}
	call := &withdrawsLate{waitingCall: &waitingCall{window: w, ticket: ticket, admitted: make(chan struct{})}}
	w.Wait(ticket, call)
	if w.Leave(ticket, overload.Outcome{}); call.err != ErrOverloaded {
		t.Fatalf("the call has ended with %v", call.err)
	}
	if admitted, _ := w.Enter(ticket); !admitted {
		t.Error("the window is full, although all calls have ended")
	}
}
