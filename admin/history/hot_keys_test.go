package history

import (
	"fmt"
	"slices"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/replica/traffic"
)

func TestHotKeysStandOut(t *testing.T) {
	type keys struct {
		prefix       string
		count, times int
	}
	for name, test := range map[string]struct {
		burst []keys
		hot   []string
	}{
		"one write":              {[]keys{{"orders/", 1, 1}}, nil},
		"a small import":         {[]keys{{"orders/", 150, 1}}, nil},
		"a large import":         {[]keys{{"orders/", 20_000, 1}}, nil},
		"even load":              {[]keys{{"orders/", 30, 40}}, nil},
		"even load and the rest": {[]keys{{"orders/", 30, 40}, {"users/", 300, 1}}, nil},
		"one key alone":          {[]keys{{"lock/", 1, 20}}, []string{"lock/0"}},
		"one key among many":     {[]keys{{"orders/", 1000, 1}, {"lock/", 1, 30}}, []string{"lock/0"}},
		"one key of its prefix":  {[]keys{{"orders/", 60, 5}, {"orders/", 1, 40}}, []string{"orders/0"}},
	} {
		c := newCluster(1)
		idle := func(*traffic.Meter) {}
		c.run(30*time.Minute, idle)
		c.run(Interval, func(m *traffic.Meter) {
			for _, k := range test.burst {
				for i := range k.count {
					serve(&m.Writes, k.times, time.Millisecond, fmt.Sprint(k.prefix, i))
				}
			}
		})
		c.run(30*time.Second, idle)
		for _, window := range []uint32{60, 3600} {
			r, err := c.HeatMap(t.Context(), &pb.HeatMapRequest{Seconds: window})
			var hot []string
			for _, row := range r.GetRows() {
				if row.HotKey != nil {
					hot = append(hot, string(row.HotKey))
				}
			}
			if err != nil || !slices.Equal(hot, test.hot) {
				t.Errorf("%s, in %d s: %q are hot, want %q: %v", name, window, hot, test.hot, err)
			}
		}
	}
}
