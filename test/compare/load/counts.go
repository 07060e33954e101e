package load

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// runMeasured runs a load until its time is over, or Task.Puts were answered.
func (t *Task) runMeasured(ctx context.Context, store Client, c bench.Config) (*bench.Report, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if t.Puts > 0 {
		store = &countedPuts{Client: store, limit: t.Puts, stop: stop}
	}
	return bench.Run(ctx, store, c)
}

// countedPuts calls stop when a number of puts were answered.
type countedPuts struct {
	Client
	answered atomic.Int64
	limit    int64
	stop     func()
}

func (c *countedPuts) Put(ctx context.Context, key, value []byte, opts ...client.CallOption) (shard.Revision, error) {
	revision, err := c.Client.Put(ctx, key, value, opts...)
	if c.answered.Add(1) == c.limit {
		c.stop()
	}
	return revision, err
}

// readCounters adds up the counters without labels of some servers.
func readCounters(urls []string) (map[string]float64, error) {
	sums := map[string]float64{}
	for _, url := range urls {
		metrics, err := localcluster.ReadMetrics(url)
		if err != nil {
			return nil, err
		}
		for name, value := range metrics {
			if strings.HasSuffix(name, "_total") {
				sums[name] += value
			}
		}
	}
	return sums, nil
}

// readCountersSince returns how much each counter has grown since an earlier result of readCounters.
func readCountersSince(urls []string, before map[string]float64) (map[string]float64, error) {
	grown, err := readCounters(urls)
	for name := range grown {
		grown[name] -= before[name]
	}
	return grown, err
}
