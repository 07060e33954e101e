package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// writers put distinct keys until finish is called, and record which writes were
// acknowledged.
type writers struct {
	client       *client.Client
	stop         atomic.Bool
	wg           sync.WaitGroup
	acknowledged [][]string // keys, per writer
	failed       atomic.Int64
}

func startWriters(c *client.Client, n int) *writers {
	w := &writers{client: c, acknowledged: make([][]string, n)}
	for i := range n {
		w.wg.Go(func() { w.write(i) })
	}
	return w
}

func (w *writers) write(i int) {
	for k := 0; !w.stop.Load(); k++ {
		key := fmt.Sprintf("%c-%d-%d", 'a'+k%26, i, k)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		_, err := w.client.Put(ctx, []byte(key), []byte("value of "+key))
		cancel()
		if err != nil {
			w.failed.Add(1)
			continue
		}
		w.acknowledged[i] = append(w.acknowledged[i], key)
	}
}

// finish stops the writers and returns the acknowledged keys.
func (w *writers) finish() []string {
	w.stop.Store(true)
	w.wg.Wait()
	return slices.Concat(w.acknowledged...)
}

// TestAcknowledgedWritesSurviveKills runs writers while it kills one node, restarts it, does
// the same to another one, and kills all nodes. Every acknowledged write must be there.
func TestAcknowledgedWritesSurviveKills(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 8)
	w := startWriters(c.client(), 16)
	for _, victim := range c.Nodes[:2] {
		time.Sleep(2 * time.Second) // load between the faults
		victim.Kill()
		time.Sleep(2 * time.Second)
		victim.start()
		c.waitHealthy()
	}
	time.Sleep(time.Second)
	c.signalAll(syscall.SIGKILL)
	acked := w.finish()
	c.startAll()
	c.waitHealthy()
	if len(acked) < 1000 {
		t.Fatalf("only %d writes were acknowledged (%d failed): the test needs more load", len(acked), w.failed.Load())
	}
	mustHaveWrites(t, c.client(), acked)
	t.Logf("%d acknowledged writes are there; %d writes failed", len(acked), w.failed.Load())
}

// TestWritesSurviveASplitAMoveAndAKill is the real cluster that `make test` runs, so it is not marked as long.
func TestWritesSurviveASplitAMoveAndAKill(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.mustRun(nil, "placement", "pause")
	c.addNode("--insecure").start()
	c.waitHealthy()
	c.mustRun(nil, "kv", "put", "z", "before")

	w := startWriters(c.client(), 2)
	c.mustRun(nil, "shard", "split", "--at", "m")
	c.mustRun(nil, c.moveToFourthNode("z")...)
	// The moved shard now needs its new replica for a quorum.
	c.Nodes[1].Kill()
	c.mustGet("z", "before")
	acked := w.finish()
	if len(acked) == 0 {
		t.Fatalf("no write was acknowledged, and %d failed", w.failed.Load())
	}

	c.Nodes[1].start()
	c.waitHealthy()
	mustHaveWrites(t, c.client(), acked)
}

// mustHaveWrites checks that keys have the values that writers give them.
func mustHaveWrites(t *testing.T, c *client.Client, keys []string) {
	t.Helper()
	for part := range slices.Chunk(keys, 1000) {
		query := make([][]byte, len(part))
		for i, k := range part {
			query[i] = []byte(k)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		got, err := c.MultiGet(ctx, query)
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		for i, k := range part {
			if string(got[i].Value) != "value of "+k {
				t.Fatalf("acknowledged write of %q is lost: found %q at revision %d", k, got[i].Value, got[i].Revision)
			}
		}
	}
}
