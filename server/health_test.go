package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/internal/porttest"
)

// TestANodeThatWaitsIsLiveAndNotReady starts a node that finds no cluster to join. A supervisor
// must not restart it, and clients must not be sent to it.
func TestANodeThatWaitsIsLiveAndNotReady(t *testing.T) {
	listen, web := porttest.Reserve(t), porttest.Reserve(t)
	silent := listenAnywhere(t).Addr().String() // it accepts connections and never answers
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- Run(ctx, Config{Store: t.TempDir(), Listen: listen, HTTP: web, Join: []string{silent}, Insecure: true, MemoryBytes: 32 << 20,
			Logger: slog.New(slog.DiscardHandler)})
	}()
	deadline := time.Now().Add(20 * time.Second)
	for {
		code, body := getHTTP(t, web, "/readyz")
		if code == 503 && strings.Contains(body, "waits for an answer from "+silent) {
			break
		}
		if code == 200 || time.Now().After(deadline) {
			t.Fatalf("/readyz: %d %q", code, body)
		}
	}
	if code, body := getHTTP(t, web, "/livez"); code != 200 {
		t.Errorf("/livez: %d %q", code, body)
	}
	kv := etcdpb.NewKVClient(etcdClient(t, listen).ActiveConnection())
	if _, err := kv.Put(ctx, &etcdpb.PutRequest{Key: []byte("k")}); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "no cluster yet") {
		t.Errorf("a put of etcd's client: %v", err)
	}
	cancel()
	if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// getHTTP returns code 0 if the port does not answer.
func getHTTP(t *testing.T, address, path string) (int, string) {
	t.Helper()
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 20 * time.Second}
	r, err := c.Get("http://" + address + path)
	if err != nil {
		return 0, err.Error()
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		t.Error(err)
	}
	return r.StatusCode, string(body)
}

func TestHealthOverGRPC(t *testing.T) {
	checks := healthpb.NewHealthClient(startServer(t))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	watch, err := checks.Watch(ctx, &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for last := healthpb.HealthCheckResponse_UNKNOWN; last != healthpb.HealthCheckResponse_SERVING; {
		r, err := watch.Recv()
		if err != nil || r.Status == last {
			t.Fatalf("%v, %v", r, err)
		}
		last = r.Status
	}
	for _, service := range []string{"", "etcdserverpb.KV"} {
		if r, err := checks.Check(ctx, &healthpb.HealthCheckRequest{Service: service}); err != nil || r.Status != healthpb.HealthCheckResponse_SERVING {
			t.Errorf("service %q: %v, %v", service, r, err)
		}
	}
	if _, err := checks.Check(ctx, &healthpb.HealthCheckRequest{Service: "other"}); status.Code(err) != codes.NotFound {
		t.Errorf("an unknown service: %v", err)
	}
	if r, err := checks.List(ctx, &healthpb.HealthListRequest{}); err != nil || r.Statuses["etcdserverpb.KV"].GetStatus() != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("%v, %v", r, err)
	}
	unknown, err := checks.Watch(ctx, &healthpb.HealthCheckRequest{Service: "other"})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := unknown.Recv(); err != nil || r.Status != healthpb.HealthCheckResponse_SERVICE_UNKNOWN {
		t.Errorf("watching an unknown service: %v, %v", r, err)
	}
}
