package peers

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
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

func TestBusyMachineDoesNotCountAsDistant(t *testing.T) {
	var d distance
	const ms = time.Millisecond
	for _, x := range []struct {
		why         string
		answers     int
		delay, want time.Duration
	}{
		{"idle", 1, 2 * ms, 2 * ms},
		{"busy for half an hour", idleDistanceAnswers, 7 * ms, 2 * ms},
		{"a much longer route", 2 * distanceAnswers, 20 * ms, 20 * ms},
		{"a slightly longer route, after an hour", 2 * idleDistanceAnswers, 7 * ms, 7 * ms},
		{"a shorter route", 1, ms, ms},
	} {
		for range x.answers {
			d.add(x.delay)
		}
		p := &Prober{peers: map[shard.NodeID]*probedPeer{2: {distance: d}}}
		if got := p.Farthest(); got != x.want {
			t.Errorf("%s: the round trip is %v", x.why, got)
		}
	}
}
