package peers

import (
	"testing"
	"time"
)

func TestDistanceIgnoresLoadAndFollowsTheRoute(t *testing.T) {
	var d distance
	for i := range 5 * distanceAnswers {
		if i%distanceAnswers == 0 {
			d.add(time.Millisecond)
		} else {
			d.add(time.Second)
		}
		if got := d.roundTrip(); got != time.Millisecond {
			t.Fatalf("after %d answers under load the round trip is %v", i+1, got)
		}
	}
	for range 2 * distanceAnswers {
		d.add(80 * time.Millisecond)
	}
	if got := d.roundTrip(); got != 80*time.Millisecond {
		t.Errorf("a minute after the route has changed the round trip is %v", got)
	}
}
