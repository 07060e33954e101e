package server

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// TestANodeThatWaitsIsLiveAndNotReady starts a node that finds no cluster to join. A supervisor
// must not restart it, and clients must not be sent to it.
func TestANodeThatWaitsIsLiveAndNotReady(t *testing.T) {
	cputest.Long(t)
	silent := porttest.Listen(t).Addr().String() // it accepts connections and never answers
	config := testConfig(t, silent)
	config.HTTP = porttest.Reserve(t)
	runServer(t, config)
	deadline := time.Now().Add(20 * time.Second)
	for {
		code, body, err := getHTTP("http://"+config.HTTP+"/readyz", nil)
		if code == 503 && strings.Contains(body, "waits for a response from "+silent) {
			break
		}
		if code == 200 || time.Now().After(deadline) {
			t.Fatalf("/readyz: %d %q %v", code, body, err)
		}
	}
	if code, body, err := getHTTP("http://"+config.HTTP+"/livez", nil); err != nil || code != 200 {
		t.Errorf("/livez: %d %q %v", code, body, err)
	}
	kv := etcdpb.NewKVClient(etcdClient(t, config.Listen).ActiveConnection())
	if _, err := kv.Put(t.Context(), &etcdpb.PutRequest{Key: []byte("k")}); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "no cluster yet") {
		t.Errorf("a put of etcd's client: %v", err)
	}
}

// A supervisor that starts nodes in order needs a probe that passes on the first one.
func TestANodeWithoutAClusterHasNothingToCatchUpWith(t *testing.T) {
	var h health
	for waited, passes := range map[time.Duration]bool{0: false, clusterWait: true} {
		h.waitsSince.Store(new(time.Now().Add(-waited)))
		if err := h.caughtUp(t.Context()); (err == nil) != passes || h.ready(t.Context()) == nil {
			t.Errorf("after %v: %v", waited, err)
		}
	}
}

// getHTTP returns code 0 if the port does not answer.
func getHTTP(url string, secure *tls.Config) (code int, body string, err error) {
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}, Timeout: 20 * time.Second}
	r, err := c.Get(url)
	if err != nil {
		return 0, "", err
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	return r.StatusCode, string(text), err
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
