package console

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"
)

// workload is what one program does to the keys below a prefix.
type workload struct {
	prefix string
	keys   int
	writes float64 // the fraction of its requests
	// at returns the requests per second after so many seconds, and the place of the next one's key, from 0 to 1.
	at func(seconds float64) (rate, place float64)
}

func (w *workload) key(i int) []byte { return fmt.Appendf(nil, "%s%05d", w.prefix, i) }

// workloads make patterns that the heat map must tell apart.
var workloads = []workload{
	{"carts/", 500, 0.5, func(s float64) (float64, float64) { return 22 + 18*math.Sin(s/7), rand.Float64() }},               // waves
	{"catalog/", 500, 0, func(float64) (float64, float64) { return 30, math.Pow(rand.Float64(), 3) }},                       // popular keys
	{"events/", 1000, 1, func(s float64) (float64, float64) { return 30, math.Mod(s/110+rand.Float64()/20, 1) }},            // appends
	{"leases/", 100, 1, func(float64) (float64, float64) { return 6, rand.Float64() }},                                      // steady
	{"orders/", 500, 0.7, func(s float64) (float64, float64) { return 5 + 60*bell(s, 75, 18), rand.Float64() }},             // a rush
	{"reports/", 500, 0, func(s float64) (float64, float64) { return 1 + 25*bell(math.Mod(s, 30), 15, 3), rand.Float64() }}, // a job
	{"users/", 1000, 0.1, func(s float64) (float64, float64) { return 15, rand.Float64() }},
}

func bell(x, middle, width float64) float64 { return math.Exp(-math.Pow((x-middle)/width, 2)) }

func valueOf(key []byte) []byte {
	return fmt.Appendf(nil, `{"id":%q,"count":%d,"notes":%q}`, key, rand.IntN(1000), strings.Repeat("-", 20*len(key)))
}

// fill writes the keys of all workloads, and gives each a shard.
func (c *cluster) fill(t *testing.T) {
	const batchKeys = 100
	split := []string{"shard", "split"}
	for i, w := range workloads {
		for first := 0; first < w.keys; first += batchKeys {
			var puts []message
			for i := first; i < first+batchKeys; i++ {
				puts = append(puts, message{"request_put": message{"key": w.key(i), "value": valueOf(w.key(i))}})
			}
			c.call(t, "kv/txn", message{"success": puts})
		}
		if i > 0 {
			split = append(split, "--at", w.prefix)
		}
	}
	c.run(t, split...)
}

// startLoad runs the workloads, at a multiple of their rates, until the test ends. It ignores errors, because tests kill nodes.
func (c *cluster) startLoad(t *testing.T, multiple int) {
	began := time.Now()
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for _, w := range workloads {
		for range multiple {
			clients.Go(func() { c.runClient(t.Context(), &w, began) })
		}
	}
}

func (c *cluster) runClient(ctx context.Context, w *workload, began time.Time) {
	for ctx.Err() == nil {
		rate, place := w.at(time.Since(began).Seconds())
		next := time.After(time.Duration(float64(time.Second) / rate))
		if key := w.key(int(place * float64(w.keys))); rand.Float64() < w.writes {
			_, _ = c.post(ctx, "kv/put", message{"key": key, "value": valueOf(key)})
		} else {
			_, _ = c.post(ctx, "kv/range", message{"key": key})
		}
		<-next
	}
}
