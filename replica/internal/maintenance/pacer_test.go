package maintenance

import (
	"testing"
	"time"
)

func TestPacerFollowsTheDelayOfWrites(t *testing.T) {
	h := newTestStore(t, longRetention)
	h.cfg.RestFactor = 2
	p := h.Pacer()
	const ms = time.Millisecond
	// expect makes a step of 1 ms in each of 20 intervals, with a write of some delay in each, and checks the last one.
	expect := func(what string, delay time.Duration, keys int, rest time.Duration) {
		t.Helper()
		var gotKeys int
		var gotRest time.Duration
		for range 20 {
			if delay > 0 {
				h.activity.Writes++
				h.activity.WriteDelay += delay
			}
			h.env.Advance(paceInterval)
			gotKeys = p.StepKeys(1000)
			gotRest = p.Rest(ms, 120).Round(ms)
		}
		if gotKeys != keys || gotRest != rest {
			t.Errorf("%s: %d keys and a rest of %v, want %d and %v", what, gotKeys, gotRest, keys, rest)
		}
	}
	expect("idle", 0, 1000, 0)
	expect("distant nodes", 80*ms, 250, 2*ms)
	expect("delayed", 120*ms, 250, restFactorMax*ms)
	if rest := p.Rest(time.Second, 0); rest != restMax {
		t.Errorf("a rest of %v after a slow step", rest)
	}
	expect("as usual again", 80*ms, 250, 2*ms)
	p.tick(h.env.Now(), uint64(4000*h.env.Now().Seconds()))
	expect("delayed, with 4,000 versions a second", 120*ms, 250, 9*ms)
	h.SetDiskPressure(1)
	expect("low on space", 120*ms, 1000, 0)
}

// It takes a millisecond to get a replica's turn.
func TestCollectionYields(t *testing.T) {
	took := func(restFactor int) time.Duration {
		h := newTestStore(t, time.Second)
		h.cfg.RestFactor = restFactor
		h.SetGCRate(0)
		r := h.addShard(7, "\x02b", "\x02m")
		r.overwrite(5000, 1000)
		h.runFor(3 * time.Second)
		h.activity.Reads++
		h.runFor(tickIntervalMin)
		h.SetGCRate(1 << 40)
		began := h.env.Now()
		for h.Stats().GCRuns == 0 {
			h.activity.Reads++
			h.env.Advance(time.Millisecond)
			if len(r.turnRequests) > 0 {
				r.turnRequests[0].run()
				r.turnRequests = r.turnRequests[1:]
			}
		}
		return h.env.Now() - began
	}
	if alone, yielding := took(0), took(2); yielding < 3*alone {
		t.Errorf("%v without rests, %v with them", alone, yielding)
	}
}
