package retry

import (
	"testing"
	"time"
)

func TestExtendGivesTheRequestTimeoutOfEtcd(t *testing.T) {
	for milliseconds, seconds := range map[time.Duration]time.Duration{0: 7, 400: 7, 1000: 7, 5000: 15, 50_000: 105} {
		e := ElectionTimeout(milliseconds * time.Millisecond)
		if got := e.Extend(7 * time.Second); got != seconds*time.Second {
			t.Errorf("an election timeout of %v: %v, want %d s", time.Duration(e), got, seconds)
		}
	}
}
