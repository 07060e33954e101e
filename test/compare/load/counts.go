package load

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/shard"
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
func readCounters(ctx context.Context, urls []string) (map[string]float64, error) {
	sums := map[string]float64{}
	for _, url := range urls {
		text, err := getText(ctx, url)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(text) {
			name, number, _ := strings.Cut(strings.TrimSpace(line), " ")
			if value, err := strconv.ParseFloat(number, 64); err == nil && strings.HasSuffix(name, "_total") {
				sums[name] += value
			}
		}
	}
	return sums, nil
}

func getText(ctx context.Context, url string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", url, answer.Status)
	}
	text, err := io.ReadAll(answer.Body)
	return string(text), err
}
