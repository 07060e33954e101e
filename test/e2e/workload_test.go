package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

// workload runs clients that write and read while the cluster changes. An operation has failed
// if the client library returns an error, after all its attempts.
type workload struct {
	client *client.Client
	stop   atomic.Bool
	wg     sync.WaitGroup
	ops    atomic.Int64

	mu       sync.Mutex
	failures []string
	acked    map[string]string // newest acknowledged value by key; each key has one writer
}

// operationTimeout is how long a user would wait before they report a failure.
const operationTimeout = 10 * time.Second

// startWorkload runs concurrent workers on one client. It knows the present nodes, and finds later
// ones by itself.
func (c *cluster) startWorkload(workers int) *workload {
	c.t.Helper()
	return c.continueWorkload(workers, map[string]string{})
}

// continueWorkload is startWorkload after another workload, which has ended with acked.
func (c *cluster) continueWorkload(workers int, acked map[string]string) *workload {
	c.t.Helper()
	w := &workload{client: c.client(), acked: acked}
	for id := range workers {
		w.wg.Go(func() { w.run(id) })
	}
	c.t.Cleanup(func() {
		w.stop.Store(true)
		w.wg.Wait()
	})
	return w
}

func (w *workload) run(id int) {
	rnd := rand.New(rand.NewPCG(uint64(id), 9))
	for n := 0; !w.stop.Load(); n++ {
		// The first byte selects the shard, so the keys are spread over all shards.
		key := fmt.Sprintf("%c%02d/%d", rnd.IntN(256), id, rnd.IntN(2))
		if rnd.IntN(2) == 0 {
			w.put(key, fmt.Sprintf("%d-%d", id, n))
		} else {
			w.get(key)
		}
	}
}

func (w *workload) put(key, value string) {
	ctx, cancel := context.WithTimeout(context.Background(), operationTimeout)
	defer cancel()
	if _, err := w.client.Put(ctx, []byte(key), []byte(value)); err != nil {
		w.addFailure(fmt.Sprintf("put %q: %v", key, err))
		return
	}
	w.ops.Add(1)
	w.mu.Lock()
	w.acked[key] = value
	w.mu.Unlock()
}

func (w *workload) get(key string) {
	ctx, cancel := context.WithTimeout(context.Background(), operationTimeout)
	defer cancel()
	w.mu.Lock()
	want, written := w.acked[key]
	w.mu.Unlock()
	if !written {
		return
	}
	kv, err := w.client.Get(ctx, []byte(key))
	switch {
	case err != nil:
		w.addFailure(fmt.Sprintf("get %q: %v", key, err))
	case string(kv.Value) != want:
		w.addFailure(fmt.Sprintf("get %q: got %q, but %q was acknowledged", key, kv.Value, want))
	default:
		w.ops.Add(1)
	}
}

func (w *workload) addFailure(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.failures) < 20 {
		w.failures = append(w.failures, what)
	}
}

// finish stops the workload. The test fails if an operation has failed or an acknowledged write
// is lost.
func (w *workload) finish(t *testing.T) {
	t.Helper()
	w.stop.Store(true)
	w.wg.Wait()
	for key := range w.acked {
		if len(w.failures) > 3 {
			break // each failure takes up to operationTimeout
		}
		w.get(key)
	}
	for _, f := range w.failures {
		t.Error(f)
	}
	t.Logf("%d operations", w.ops.Load())
	if w.ops.Load() < 200 {
		t.Errorf("only %d operations: the test needs more load", w.ops.Load())
	}
}
