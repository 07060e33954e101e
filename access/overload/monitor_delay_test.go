package overload

import (
	"testing"
	"time"
)

func TestCallDelaySettlesAtTheDelay(t *testing.T) {
	m := Monitor{Now: func() time.Duration { return time.Second }}
	for _, delay := range []time.Duration{50 * time.Millisecond, 20 * time.Millisecond, 300 * time.Millisecond} {
		for range 20 * delayCalls {
			m.NoteCall(delay)
		}
		if got := m.CallDelay(); (got - delay).Abs() > time.Microsecond {
			t.Errorf("calls that are %v late have a mean of %v", delay, got)
		}
	}
	for range 20 * delayCalls {
		m.NoteCall(time.Millisecond)
	}
	if got := m.CallDelay(); got >= delayMin {
		t.Errorf("prompt calls have a mean of %v", got)
	}
}
