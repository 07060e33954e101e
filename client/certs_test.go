package client_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// createCertificates returns a folder with certificates of a node on loopback and of a client.
func createCertificates(t *testing.T) string {
	t.Helper()
	r := certs.Request{Dir: t.TempDir()}
	_, err := certs.CreateCA(r)
	if err == nil {
		_, err = certs.CreateNode(r, []string{"127.0.0.1"})
	}
	if err == nil {
		_, err = certs.CreateClient(r, "app", false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r.Dir
}

// serveWithCertificates serves the only node of a cluster with the certificates of dir.
func serveWithCertificates(t *testing.T, cluster *routertest.Cluster, dir string) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	source, err := certs.OpenNode(dir, "127.0.0.1", log)
	if err != nil {
		t.Fatal(err)
	}
	s := &stub{cluster: cluster, node: 1, listener: l, rpc: grpc.NewServer(append(api.ServerOptions(), grpc.Creds(source.ServerCredentials()))...)}
	kiloraftpb.RegisterClusterServer(s.rpc, s)
	api.RegisterOperations(s.rpc, s)
	cluster.Address = func(shard.NodeID) string { return l.Addr().String() }
	ended := make(chan error, 1)
	go func() { ended <- s.rpc.Serve(source.ListenGRPC(l, nil, log)) }()
	t.Cleanup(func() {
		s.rpc.Stop()
		if err := <-ended; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

func TestClientWithCertificates(t *testing.T) {
	dir := createCertificates(t)
	address := serveWithCertificates(t, routertest.NewCluster(1, 1, 1), dir)
	c, err := client.Open(t.Context(), client.Options{Endpoints: []string{address}, CertsDir: dir, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(t.Context(), []byte("k"), []byte("v")); err != nil {
		t.Error(err)
	}
	if kv, err := c.Get(t.Context(), []byte("k")); err != nil || string(kv.Value) != "v" {
		t.Errorf("got %q, %v", kv.Value, err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestClientWithATLSConfig(t *testing.T) {
	dir, other := createCertificates(t), createCertificates(t)
	address := serveWithCertificates(t, routertest.NewCluster(1, 1, 1), dir)
	options := func(trusted, own, serverName string) client.Options {
		config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: serverName,
			Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(own+"/client.app.crt", own+"/client.app.key"))}}
		config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(trusted + "/ca.crt")))
		return client.Options{Endpoints: []string{"https://" + address}, TLS: config, DialTimeout: time.Minute, Logger: quiet()}
	}
	c := must(client.Open(t.Context(), options(dir, dir, "")))
	must(c.Put(t.Context(), []byte("k"), nil))
	check(c.Close())
	for i, o := range []client.Options{options(other, dir, ""), options(dir, other, ""), options(dir, dir, "other")} {
		if _, err := client.Open(t.Context(), o); !errors.Is(err, client.ErrDenied) {
			t.Errorf("%d: %v", i, err)
		}
		o.CertsDir = dir
		if _, err := client.Open(t.Context(), o); !errors.As(err, new(*client.InvalidError)) {
			t.Errorf("beside CertsDir: %v", err)
		}
	}
}

// Open fails at once if every endpoint denies the client.
func TestDeniedAtFirstContact(t *testing.T) {
	dir := createCertificates(t)
	address := serveWithCertificates(t, routertest.NewCluster(1, 1, 1), dir)
	began := time.Now()
	for what, o := range map[string]client.Options{
		"plaintext":         {},
		"another authority": {CertsDir: createCertificates(t)},
	} {
		o.Endpoints, o.DialTimeout, o.Logger = []string{address}, time.Hour, slog.New(slog.DiscardHandler)
		_, err := client.Open(t.Context(), o)
		if _, ok := errors.AsType[*shard.DeniedError](err); !ok {
			t.Errorf("%s: %v", what, err)
		}
	}
	if took := time.Since(began); took > time.Minute {
		t.Errorf("it took %v", took)
	}
}

// Open waits for an endpoint that has not answered yet.
func TestDeniedByOneOfTwoEndpoints(t *testing.T) {
	dir := createCertificates(t)
	address := serveWithCertificates(t, routertest.NewCluster(1, 1, 1), dir)
	o := client.Options{Endpoints: []string{address, "127.0.0.1:1"}, DialTimeout: 300 * time.Millisecond, Logger: slog.New(slog.DiscardHandler)}
	_, err := client.Open(t.Context(), o)
	var unreachable *client.UnreachableError
	if !errors.As(err, &unreachable) { // the other endpoint might still answer
		t.Errorf("denied by one of two endpoints: %v", err)
	}
}

func TestBadCertificateOptions(t *testing.T) {
	dir := createCertificates(t)
	dialer := router.NewGRPCDialer(nil)
	defer dialer.Close()
	var invalid *shard.InvalidError
	for what, o := range map[string]client.Options{
		"with a dialer":                {CertsDir: dir, Dialer: dialer},
		"a user and a dialer":          {User: "app", Password: "secret", Dialer: dialer},
		"no password":                  {User: "app"},
		"no user":                      {Password: "secret"},
		"a password that is not UTF-8": {User: "app", Password: "\xff"},
		"no folder":                    {CertsDir: dir + "/absent"},
		"no such client":               {CertsDir: dir, CertName: "eve"},
		"a path":                       {CertsDir: dir, CertName: "../node"},
		"another place":                {Endpoints: []string{"192.0.2.7:7400"}},
	} {
		if len(o.Endpoints) == 0 {
			o.Endpoints = []string{"127.0.0.1:1"}
		}
		if _, err := client.Open(t.Context(), o); !errors.As(err, &invalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
