package server

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// startServer starts the only node of a new cluster, and returns a connection to it.
func startServer(t testing.TB) *grpc.ClientConn { return startServerWith(t, 1, func(*Config) {}) }

// startServerWith is startServer with a number of shards and a changed configuration.
func startServerWith(t testing.TB, shards int, change func(*Config)) *grpc.ClientConn {
	ready, config := make(chan struct{}), testConfig(t)
	config.Ready = func(storage.Identity) { close(ready) }
	change(&config)
	createCluster(t, &config, shards)
	ended := runServer(t, config)
	select {
	case <-ready:
	case <-ended:
		t.Fatal("the node has ended")
	}
	return dial(t, config.Listen, insecure.NewCredentials(), api.DialOptions()...)
}

// testConfig returns the configuration of a small node in plaintext, with an empty store.
func testConfig(t testing.TB, join ...string) Config {
	return Config{Store: t.TempDir(), Listen: porttest.Reserve(t), Join: join, Insecure: true, MemoryBytes: 32 << 20, Logger: slog.New(slog.DiscardHandler)}
}

// runServer runs a node until the end of the test.
func runServer(t testing.TB, c Config) (ended <-chan struct{}) { return runStoppable(t, c).ended }

// runningServer is a node in the test's process.
type runningServer struct {
	ready, ended chan struct{}
	stop         func() // as SIGTERM does; it waits for the end
}

// runStoppable runs a node until it is stopped, or the test ends. Only a node that has not become ready may end as canceled.
func runStoppable(t testing.TB, c Config) runningServer {
	ctx, cancel := context.WithCancel(t.Context())
	s := runningServer{ready: make(chan struct{}), ended: make(chan struct{})}
	s.stop = func() { cancel(); <-s.ended }
	var wasReady atomic.Bool
	ready := c.Ready
	c.Ready = func(id storage.Identity) {
		if wasReady.Store(true); ready != nil {
			ready(id)
		}
		close(s.ready)
	}
	go func() {
		defer close(s.ended)
		if err := Run(ctx, c); err != nil && (wasReady.Load() || !errors.Is(err, context.Canceled)) {
			t.Error(err)
		}
	}()
	t.Cleanup(s.stop)
	return s
}

// dial returns a connection that is closed at the end of the test.
func dial(t testing.TB, address string, creds credentials.TransportCredentials, options ...grpc.DialOption) *grpc.ClientConn {
	conn := succeed(grpc.NewClient("passthrough:///"+address, append(options, grpc.WithTransportCredentials(creds))...))
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// createCluster makes an empty store the first node of a new cluster.
func createCluster(t testing.TB, c *Config, shards int) {
	t.Helper()
	createClusterAt(t, c, shards, clusterversion.Newest, func(*storage.Engine, *storage.Batch, storage.Identity) {})
}

// createClusterAt is createCluster at a cluster version, with further records.
func createClusterAt(t testing.TB, c *Config, shards int, version clusterversion.Version,
	add func(*storage.Engine, *storage.Batch, storage.Identity)) {
	t.Helper()
	environment := prod.New()
	engine := succeed(storage.Open(storage.Config{Dir: c.Store, Env: environment, Logger: c.Logger, InitialVersion: version,
		Fatal: func(err error) { t.Error(err) }}))
	created, options := make(chan storage.Identity, 1), join.InitOptions{Shards: shards, Version: version}
	if err := join.Bootstrap(engine, environment, c.Listen, options, func(id storage.Identity) { created <- id }); err != nil {
		t.Fatal(err)
	}
	b := engine.NewBatch()
	add(engine, b, <-created)
	err := engine.Commit(b)
	environment.Close()
	if err := errors.Join(err, engine.Close()); err != nil {
		t.Fatal(err)
	}
}

// expectError checks the code and the cause of an error. A nil cause stands for an InvalidError.
func expectError(t *testing.T, what string, err error, code codes.Code, cause error) {
	t.Helper()
	ok := errors.Is(api.Error(err), cause)
	if cause == nil {
		ok = errors.As(api.Error(err), new(*shard.InvalidError))
	}
	if status.Code(err) != code || !ok {
		t.Errorf("%s: %v, want code %v for %v", what, err, code, cause)
	}
}

// TestPlaintextPortsMustBeOnLoopback skips the check of the configured addresses. A host name may
// resolve to any address, so the bound address is checked too.
func TestPlaintextPortsMustBeOnLoopback(t *testing.T) {
	for name, test := range map[string]struct {
		cfg   Config
		field string
	}{
		"all addresses":           {Config{Listen: ":0", Insecure: true}, "--listen"},
		"the unspecified address": {Config{Listen: "0.0.0.0:0", Insecure: true}, "--listen"},
		"the HTTP port":           {Config{Listen: "127.0.0.1:0", HTTP: "[::]:0", Insecure: true}, "--http"},
		"loopback":                {Config{Listen: "127.0.0.1:0", HTTP: "localhost:0", Insecure: true}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			test.cfg.Advertise, test.cfg.Logger = "127.0.0.1:1", slog.New(slog.DiscardHandler)
			s := &server{cfg: test.cfg, log: test.cfg.Logger}
			defer s.close()
			err := s.bind()
			var invalid *shard.InvalidError
			if test.field == "" {
				if err != nil {
					t.Error(err)
				}
			} else if !errors.As(err, &invalid) || invalid.Field != test.field || !strings.Contains(invalid.Reason, "loopback") {
				t.Errorf("%v", err)
			}
		})
	}
}

func TestTakenHTTPPortIsAnErrorUnlessOptional(t *testing.T) {
	taken := porttest.Listen(t).Addr().String()
	for _, optional := range []bool{false, true} {
		s := &server{cfg: Config{Listen: "127.0.0.1:0", HTTP: taken, HTTPOptional: optional, Insecure: true}, log: slog.New(slog.DiscardHandler)}
		if err := s.bind(); (err == nil) != optional || (s.cfg.HTTP == "") != optional {
			t.Errorf("optional: %v, error: %v, announced address: %q", optional, err, s.cfg.HTTP)
		}
		s.close()
	}
}
