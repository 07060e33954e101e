package server_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// awaitProbe waits until a health check has a status, and a text in its body.
func awaitProbe(t *testing.T, url string, code int, text string) {
	t.Helper()
	clustertest.Eventually(t, fmt.Sprint(url, " answers ", code), func() error {
		r, err := http.Get(url)
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if body, _ := io.ReadAll(r.Body); r.StatusCode != code || !strings.Contains(string(body), text) {
			return fmt.Errorf("%d %s", r.StatusCode, body)
		}
		return nil
	})
}

// The cluster is a voter short until a lost store's replicas are rebuilt. That needs no operator.
func TestANodeWithAReplacedDiskIsReadyWhenItHasTheVoters(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	var store string
	c := clustertest.Start(t, clustertest.Config{Nodes: 3, Change: func(cfg *server.Config) { store = cfg.Store }})
	pause := func(value string) {
		t.Helper()
		request := &pb.SetSettingRequest{Name: "placement.paused", Value: value}
		if _, err := pb.NewAdminClient(c.Conn()).SetSetting(t.Context(), request); err != nil {
			t.Fatal(err)
		}
	}
	node := "http://" + c.Endpoints[2]
	awaitProbe(t, node+"/readyz", 200, "ok")
	pause("true")
	c.StopNode(2)
	if err := os.RemoveAll(store); err != nil {
		t.Fatal(err)
	}
	c.StartNode(2)
	for _, path := range []string{"/readyz", "/healthz", "/health", "/readyz/non_learner"} {
		awaitProbe(t, node+path, 503, "replaces a lost store")
	}
	for _, path := range []string{"/livez", "/health?serializable=true", "/readyz?exclude=non_learner"} {
		awaitProbe(t, node+path, 200, "")
	}
	conn, err := grpc.NewClient(c.Endpoints[2], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	r, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
	if r.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("over gRPC: %v, %v", r, err)
	}
	s, err := pb.NewClusterClient(conn).Status(t.Context(), &pb.StatusRequest{})
	if !strings.Contains(strings.Join(s.GetProblems(), "\n"), "node 4 is catching up") {
		t.Errorf("%q, %v", s.GetProblems(), err)
	}
	pause("false")
	awaitProbe(t, node+"/readyz", 200, "ok")
}
