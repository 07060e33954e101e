package server_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestRevocationAtTheClientURLsOfAMember(t *testing.T) {
	n, ca := newEtcdNodes(t, 1, 1)[0], certstest.NewAuthority(t, "etcd")
	own, address := ca.Issue("server", certstest.Options{Server: true}), porttest.Reserve(t)
	n.cfg.EtcdPort = server.EtcdPortConfig{ListenURLs: []string{"https://" + address}, CertFile: own.CertFile,
		KeyFile: own.KeyFile, TrustedCAFile: ca.CertFile}
	startEtcdNodes(n)
	ctx, admin := t.Context(), pb.NewAdminClient(n.conn)
	// ways returns how many of gRPC, JSON, the console and the metrics serve a certificate. Its connections stay open.
	ways := func(config *tls.Config) func() int {
		kv := etcdpb.NewKVClient(n.dial("passthrough:///"+address, credentials.NewTLS(config)))
		web := &http.Client{Transport: &http.Transport{TLSClientConfig: config.Clone()}}
		t.Cleanup(web.CloseIdleConnections)
		return func() (served int) {
			if _, err := kv.Range(ctx, &etcdpb.RangeRequest{Key: []byte("k")}); err == nil {
				served++
			}
			for _, route := range [][3]string{{"POST", "/v3/kv/range", `{"key":"aw=="}`},
				{"POST", "/console/api/Status", "{}"}, {"GET", "/metrics", ""}} {
				q := must(http.NewRequestWithContext(ctx, route[0], "https://"+address+route[1], strings.NewReader(route[2])))
				q.Header.Set("Content-Type", "application/json")
				if r, err := web.Do(q); err == nil {
					_, _ = io.Copy(io.Discard, r.Body)
					if _ = r.Body.Close(); r.StatusCode == http.StatusOK {
						served++
					}
				}
			}
			return served
		}
	}
	stolen := ca.Issue("bob", certstest.Options{})
	bob, app := ways(ca.ClientConfig(stolen)), ways(ca.ClientConfig(ca.Issue("app", certstest.Options{})))
	if served := bob(); served != 4 {
		t.Fatalf("%d ways serve before the revocation", served)
	}
	status := must(pb.NewDiagnosisClient(n.conn).Certificates(ctx, &pb.CertificatesRequest{}))
	if ports := status.Nodes[0].Ports; len(ports) != 1 || len(ports[0].Clients) != 1 ||
		ports[0].Clients[0].Certificate.Authority != ports[0].Authorities[0].Authority {
		t.Errorf("the ports are %v", ports)
	}
	if r := must(admin.RevokeCertificate(ctx, &pb.RevokeCertificateRequest{Name: "bob"})); r.Connections != 2 {
		t.Errorf("the response is %v", r)
	}
	if revoked, other := bob(), app(); revoked != 0 || other != 4 {
		t.Errorf("%d ways serve the revoked certificate, and %d another", revoked, other)
	}

	backdated := ca.Issue("bob", certstest.Options{})
	must(admin.RevokeCertificate(ctx, &pb.RevokeCertificateRequest{Certificate: backdated.Pair.Leaf.Raw, Undo: true}))
	if earlier, later := ways(ca.ClientConfig(stolen))(), ways(ca.ClientConfig(backdated))(); earlier != 0 || later != 4 {
		t.Errorf("%d ways serve the earlier certificate, and %d the later one", earlier, later)
	}
}
