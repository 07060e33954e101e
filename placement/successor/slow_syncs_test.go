package successor

import (
	"testing"
	"time"
)

func TestSyncHistory(t *testing.T) {
	const (
		ms, s = time.Millisecond, time.Second
		slow  = slowSync + ms
	)
	type period struct{ sync, lasts time.Duration }
	var batches []period // of transfers in an idle cluster whose disks are always slow
	for range 20 {
		batches = append(batches, period{0, slowSyncMemory}, period{slow, s})
	}
	for name, c := range map[string]struct {
		periods []period
		want    time.Duration
	}{
		"idle":                      {[]period{{0, time.Hour}}, 0},
		"just fast enough":          {[]period{{slowSync, time.Hour}}, 0},
		"just too slow":             {[]period{{slow, 30 * s}}, 30 * s},
		"between bursts":            {[]period{{slow, s}, {ms, slowSyncMemory - 2*s}}, slowSyncMemory - s},
		"fast again":                {[]period{{slow, time.Hour}, {ms, slowSyncMemory}}, 0},
		"always slow":               {[]period{{slow, time.Hour}}, PostponeMax},
		"slow for most of the time": {batches, PostponeMax},
		"slow again much later":     {[]period{{slow, time.Hour}, {ms, slowSyncMemory + PostponeMax}, {slow, s}}, s},
	} {
		var h SyncHistory
		for _, p := range c.periods {
			for range p.lasts / s {
				h.Observe(p.sync)
				h.Advance(s)
			}
		}
		if got := h.SlowFor(); got != c.want {
			t.Errorf("%s: slow for %v, want %v", name, got, c.want)
		}
	}
}
