package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The client's network drops what it sends to the nodes, and has a balancer that takes them in turn.
func TestClientBehindALoadBalancer(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const balancer = "balancer:7400"
	c := startCluster(t, 3, 4)
	var next atomic.Int64
	var reachable atomic.Bool
	network := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		switch {
		case address == balancer:
			address = c.Nodes[next.Add(1)%3].Address
		case !reachable.Load():
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	store, err := client.Open(ctx, client.Options{Endpoints: []string{balancer}, Dialer: router.NewGRPCDialer(nil, network), DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	watcher, err := store.Watch(ctx, client.WatchOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer watcher.Close()

	// Each write must be the next event of the watch. One that took effect twice would be another.
	writes, large := 0, strings.Repeat("v", 1<<20)
	writeUntil := func(done func() bool) {
		t.Helper()
		for first := writes; writes < first+8 || !done(); writes++ {
			key, value := testKey(writes*9), fmt.Sprint(writes)
			if writes == first {
				value = large
			}
			revision, err := store.Put(ctx, []byte(key), []byte(value))
			if err != nil {
				t.Fatal(err)
			}
			response, err := watcher.Next()
			if events := response.Events; err != nil || len(events) != 1 || events[0].Revision != revision || string(events[0].Value) != value {
				t.Fatalf("write %d has revision %d; the watch has %d events, error %v", writes, revision, len(events), err)
			}
		}
	}
	writeUntil(func() bool { return true })

	stopped := c.Nodes[0].Process().Ended()
	if err := c.Nodes[0].Process().Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	writeUntil(func() bool {
		select {
		case <-stopped:
			return true
		default:
			return false
		}
	})

	reachable.Store(true)
	directStreams := func() uint64 { s := store.Router().Stats(); return s.Connections - s.ConnectionsRelayed }
	before := directStreams()
	writeUntil(func() bool { return directStreams() > before })
}

// The node advertises an address at which the commands find another cluster, as they do if a forwarded port leads to
// a node that advertises 127.0.0.1:7400.
func TestCommandsThroughAForwardedPort(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	other := startCluster(t, 1, 1)
	p := newProcess(t, "node", filepath.Join(t.TempDir(), "store"), freePorts(t, 2), "--insecure", "--memory", "64MiB", "--advertise", other.EndpointList())
	p.start()
	defer p.Kill()
	for _, step := range []struct{ command, want string }{
		{"init", "created cluster"},
		{"status --wait", "healthy"},
		{"kv put hello world", "revision"},
		{"kv get hello", "world"},
		{"lease grant 10s", ""},
		{"settings list", "placement.paused"},
		{"debug key hello", "versions on node 1"},
		{"debug check 2", "same"},
	} {
		if o := run(t, p.Address, strings.Fields(step.command)...); o.Code != 0 || !strings.Contains(o.Stdout, step.want) {
			t.Fatalf("%s: %+v", step.command, o)
		}
	}
	if _, err := other.client().Get(t.Context(), []byte("hello")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("in the other cluster: %v", err)
	}
}
