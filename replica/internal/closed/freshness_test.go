package closed

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func TestRequiredRevision(t *testing.T) {
	var f freshness
	var now time.Duration
	run := func(ticks int, answered bool) {
		for range ticks {
			now += tickInterval
			f.tick(now, staleAgeMax)
			if answered {
				f.add(newestSample{now, shard.Revision(now / tickInterval)})
			}
		}
	}
	expect := func(when string, want Requirement, wantKnown bool) {
		t.Helper()
		if got, known := f.required(now); got != want || known != wantKnown {
			t.Errorf("%s: %+v, %t", when, got, known)
		}
	}
	expect("at the start", Requirement{}, false)
	run(20, true)
	expect("in contact", Requirement{Revision: 16}, true)
	now += 20 * tickInterval
	expect("after a pause", Requirement{}, false)
	run(8, true)
	expect("soon after it", Requirement{44, true}, true)
	run(cutOffTicks, false)
	expect("cut off", Requirement{}, true)
}
