package replica

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

func TestWhichReplicasLag(t *testing.T) {
	c := newCloserTest(t)
	lags := func(rejoining bool) bool { return c.store.closer.lags(shard.UserSpan(), requirement{9, rejoining}) }
	c.g.follow()
	if !lags(false) {
		t.Error("a follower below the revision does not lag")
	}
	c.g.machine.InstallBegin()
	if !lags(false) {
		t.Error("a follower that installs a snapshot does not lag")
	}
	c.r.leadership.Store(&raftgroup.Leadership{})
	if lags(false) || !lags(true) {
		t.Error("a replica without a leader must lag only while its node rejoins")
	}
}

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
	expect := func(when string, want requirement, wantKnown bool) {
		t.Helper()
		if got, known := f.required(now); got != want || known != wantKnown {
			t.Errorf("%s: %+v, %t", when, got, known)
		}
	}
	expect("at the start", requirement{}, false)
	run(20, true)
	expect("in contact", requirement{revision: 16}, true)
	now += 20 * tickInterval
	expect("after a pause", requirement{}, false)
	run(8, true)
	expect("soon after it", requirement{44, true}, true)
	run(cutOffTicks, false)
	expect("cut off", requirement{}, true)
}
