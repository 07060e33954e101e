package refusals

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func TestWhatRecurs(t *testing.T) {
	for name, c := range map[string]struct {
		seconds []time.Duration // of the refusals, and last of the report
		want    []Series
	}{
		"four times":           {[]time.Duration{0, 1, 2, 3, 4}, nil},
		"once a minute":        {[]time.Duration{0, 60, 120, 180, 240, 299}, []Series{{Quota, 5, 299 * time.Second, "m"}}},
		"every other minute":   {[]time.Duration{0, 120, 240, 360, 480, 481}, nil},
		"a series that ended":  {[]time.Duration{0, 1, 2, 3, 4, 95}, nil},
		"a series after a gap": {[]time.Duration{0, 1, 400, 401, 402, 403, 404, 410}, []Series{{Quota, 5, 10 * time.Second, "m"}}},
	} {
		var now time.Duration
		log := NewLog(func() time.Duration { return now * time.Second })
		for _, now = range c.seconds[:len(c.seconds)-1] {
			log.Add(KindOf(fmt.Errorf("put: %w", &shard.QuotaError{})), "m")
			log.Add(KindOf(shard.ErrCompacted), "m")
		}
		now = c.seconds[len(c.seconds)-1]
		if got := log.Recurring(); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
