package node

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/placement"
)

func TestMovesYield(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		requests       uint64
		idle           float64
		repair         bool
		rate           int64
		byDelays, want time.Duration
	}{
		"a quiet cluster":  {requests: 10, byDelays: 20 * ms},
		"a repair":         {requests: 1000, repair: true, byDelays: 20 * ms},
		"idle CPUs":        {requests: 1000, idle: 0.8},
		"delayed writes":   {requests: 1000, idle: 0.8, byDelays: 20 * ms, want: 20 * ms},
		"some idle CPU":    {requests: 1000, idle: 0.45, want: 25 * ms},
		"lasting overload": {requests: 1000, byDelays: time.Second, want: 50 * ms},
		"a higher rate":    {requests: 1000, rate: 400 << 20, want: 5 * ms},
	} {
		p := movePacer{
			now:         func() time.Duration { return time.Second },
			requests:    func() uint64 { return c.requests },
			processors:  func() placement.Processors { return placement.Processors{Count: 4, Idle: 4 * c.idle} },
			restAfter:   func(time.Duration) time.Duration { return c.byDelays },
			needsRepair: func() bool { return c.repair },
		}
		p.setRate(c.rate)
		if got := p.rest(256<<10, ms).Round(ms); got != c.want {
			t.Errorf("%s: a chunk rests %v, want %v", name, got, c.want)
		}
	}
}
