package router_test

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// noRetries ends a write when its answer is lost.
func noRetries(c *router.Config) { c.MaxRetries = -1 }

// harness is a router, a simulated cluster, and the network between them.
type harness struct {
	t       *testing.T
	env     *routertest.Env
	net     *routertest.Network
	cluster *routertest.Cluster
	router  *router.Router
}

func newHarness(t *testing.T, cluster *routertest.Cluster, change ...func(*router.Config)) *harness {
	t.Helper()
	w := &harness{t: t, env: routertest.NewEnv(1), cluster: cluster}
	w.net = routertest.NewNetwork(w.env, cluster)
	cfg := router.Config{Env: w.env, Dialer: w.net, Endpoints: []string{cluster.AddressOf(1)}, Logger: quiet()}
	for _, f := range change {
		f(&cfg)
	}
	w.router = router.New(cfg)
	t.Cleanup(w.end)
	return w
}

// newWarmHarness returns a harness of three nodes whose router knows all routes.
func newWarmHarness(t *testing.T, shards int, change ...func(*router.Config)) *harness {
	t.Helper()
	w := newHarness(t, routertest.NewCluster(1, 3, shards), change...)
	w.warm()
	return w
}

// end closes the router: everything that it holds must go.
func (w *harness) end() {
	w.router.Close()
	w.env.Advance(0)
	if n := w.router.Timers(); n != 0 {
		w.t.Errorf("a closed router has %d timers set", n)
	}
	w.env.Advance(5 * time.Second)
	if ops, bytes := w.router.Held(); ops != 0 || bytes != 0 {
		w.t.Errorf("a closed router holds %d requests of %d bytes", ops, bytes)
	}
	if n := w.net.Streams(); n != 0 {
		w.t.Errorf("%d streams are left open", n)
	}
	for _, err := range w.net.Errors {
		w.t.Error(err)
	}
	for id, n := range w.cluster.Executed() {
		if n > 1 {
			w.t.Errorf("write %v took effect %d times", id, n)
		}
	}
}

// pending is an operation that was submitted.
type pending struct {
	w      *harness
	cancel func()
	begun  time.Duration
	took   time.Duration
	done   bool
	res    shard.Result
	err    error
}

func (w *harness) do(cmd shard.Command, timeout time.Duration) *pending {
	return w.doWith(cmd, router.Options{Timeout: timeout})
}

func (w *harness) doWith(cmd shard.Command, o router.Options) *pending {
	p := &pending{w: w, begun: w.env.Now()}
	p.cancel = w.router.DoWith(cmd, o, func(res shard.Result, err error) {
		if p.done {
			w.t.Error("done was called twice")
		}
		p.done, p.res, p.err, p.took = true, res, err, w.env.Now()-p.begun
	})
	return p
}

func put(key, value string) shard.Command {
	return shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte(key)), Value: []byte(value)}
}

func get(key string) shard.Command {
	return shard.Command{Kind: shard.KindGet, Key: shard.UserKey([]byte(key))}
}

// wait lets time pass until p is done.
func (p *pending) wait() *pending {
	p.w.t.Helper()
	if !p.w.env.Run(time.Minute, func() bool { return p.done }) {
		p.w.t.Fatal("not done within a minute")
	}
	return p
}

func (p *pending) ok() shard.Result {
	p.w.t.Helper()
	if p.wait(); p.err != nil {
		p.w.t.Fatal(p.err)
	}
	return p.res
}

// fails waits for an error that wraps all of want and none of not.
func (p *pending) fails(want []error, not ...error) {
	p.w.t.Helper()
	p.wait()
	for _, e := range want {
		if !errors.Is(p.err, e) {
			p.w.t.Fatalf("error %v, want one that is %v", p.err, e)
		}
	}
	for _, e := range not {
		if errors.Is(p.err, e) {
			p.w.t.Fatalf("error %v, want one that is not %v", p.err, e)
		}
	}
}

// warm reads and writes in every shard, so the router knows all routes and is connected.
func (w *harness) warm() {
	w.t.Helper()
	for _, s := range w.cluster.Shards()[1:] {
		w.do(shard.Command{Kind: shard.KindGet, Key: append(s.Descriptor.Span.Start, 'x')}, 0).ok()
		w.do(shard.Command{Kind: shard.KindPut, Key: append(s.Descriptor.Span.Start, 'x')}, 0).ok()
	}
}

func (w *harness) shardOf(key string) *routertest.Shard {
	return w.cluster.ShardOf(shard.UserKey([]byte(key)))
}

// leaderOf returns the address of the node that leads a key's shard.
func (w *harness) leaderOf(key string) string {
	s := w.shardOf(key)
	m, _ := s.Descriptor.Replica(s.Leader)
	return w.cluster.AddressOf(m.Node)
}
