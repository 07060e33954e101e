package e2e

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestRollingRestart stops one node after the other by SIGTERM, and starts it again, while clients
// read and write. Each node hands its leaders over first, and no operation fails.
func TestRollingRestart(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 6)
	client, etcd := c.client(), etcdClientOf(t, nil, c.Nodes...)
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for i := range 6 {
		clients.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := []byte(testKey(i * 10))
				if _, err := client.Put(context.WithoutCancel(ctx), key, fmt.Append(nil, n)); err != nil {
					t.Errorf("a write during the restarts: %v", err)
					return
				}
				if kv, err := client.Get(context.WithoutCancel(ctx), key); err != nil || string(kv.Value) != fmt.Sprint(n) {
					t.Errorf("read %q after writing %d: %v", kv.Value, n, err)
					return
				}
			}
		})
	}
	clients.Go(func() { putAndWatchThroughEtcd(ctx, t, etcd) })
	for _, p := range c.Nodes {
		p.waitReady()
		p.signal(syscall.SIGTERM)
		p.waitLog("no longer leads any shard")
		p.start()
		p.waitReady()
		c.waitHealthy()
	}
	cancel()
	clients.Wait()
}

// waitReady waits until the node's health check says that clients may use it.
func (p *process) waitReady() {
	p.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		r, err := http.Get("http://" + p.HTTP + "/readyz")
		if err != nil {
			continue
		}
		_ = r.Body.Close()
		if r.StatusCode == http.StatusOK {
			return
		}
	}
	p.t.Fatalf("%s is not ready:\n%s", p.name, p.Tail(20))
}
