package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// hangingPeers never answers a refresh.
type hangingPeers struct{ Peers }

func (hangingPeers) RefreshLimits(string, time.Duration, func(error)) {}

func TestRefreshOfLimitsEndsBeforeItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Service{cfg: Config{Peers: hangingPeers{}}}
		for timeout, want := range map[time.Duration]time.Duration{time.Minute: limitsRefreshTimeout, time.Second: time.Second / 2} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			began := time.Now()
			if err := s.refreshLimits(ctx, 2, "address"); err == nil || time.Since(began) != want {
				t.Errorf("a call of %v waits %v: %v", timeout, time.Since(began), err)
			}
			cancel()
		}
	})
}
