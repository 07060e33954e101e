package load

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOpenLoopKeepsItsScheduleThroughAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := schedule{time.Now(), time.Now().Add(time.Second), 200}
		if due, ok := s.await(t.Context(), 2); !ok || time.Since(s.start) != 10*time.Millisecond || time.Since(due) != 0 {
			t.Errorf("the third update is due after %v: %v", due.Sub(s.start), ok)
		}
		time.Sleep(100 * time.Millisecond)
		if due, ok := s.await(t.Context(), 3); !ok || time.Since(due) != 95*time.Millisecond {
			t.Errorf("the fourth update is late by %v: %v", time.Since(due), ok)
		}
		if _, ok := s.await(t.Context(), 200); ok {
			t.Error("an update is due at the end")
		}
		time.Sleep(time.Second)
		if _, ok := s.await(t.Context(), 4); ok {
			t.Error("an update begins after the end")
		}
	})
}
