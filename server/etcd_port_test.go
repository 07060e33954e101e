package server

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// etcdPortTest is a secure node whose etcd port has two URLs: one for certificates of a foreign authority, and one in plaintext for
// passwords. Auth is off between subtests.
type etcdPortTest struct {
	*secureServer
	ctx              context.Context
	foreign          *certstest.Certificate // the authority
	secure, password string                 // the addresses of the URLs
	log              *logWatcher
	admin            etcdpb.AuthClient // on the cluster port
}

func startEtcdPortTest(t *testing.T) *etcdPortTest {
	x := &etcdPortTest{secureServer: &secureServer{t: t, dir: filepath.Join(t.TempDir(), "certs")}, foreign: certstest.NewAuthority(t, "etcd-ca"),
		secure: porttest.Reserve(t), password: porttest.Reserve(t), log: &logWatcher{}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	x.ctx = ctx
	r := certs.Request{Dir: x.dir}
	succeed(certs.CreateCA(r))
	succeed(certs.CreateNode(r, []string{"127.0.0.1"}))
	succeed(certs.CreateClient(r, "admin", true))
	own := x.foreign.Issue("etcd", certstest.Options{Server: true, RSA: true})
	startServerWith(t, 1, func(c *Config) {
		c.Insecure, c.CertsDir, c.Logger, x.address = false, x.dir, slog.New(slog.NewTextHandler(x.log, nil)), c.Listen
		c.EtcdPort = EtcdPortConfig{ListenURLs: []string{"https://" + x.secure, "http://" + x.password}, AllowPlaintext: true,
			CertFile: own.CertFile, KeyFile: own.KeyFile, TrustedCAFile: x.foreign.CertFile, ClientCertAuth: true}
	})
	admin := x.connect(certs.Admin)
	x.admin = etcdpb.NewAuthClient(admin)
	succeed(x.admin.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "root", Password: "secret"}))
	succeed(x.admin.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	return x
}

func (x *etcdPortTest) foreignConfig(name string, o certstest.Options) *tls.Config {
	return x.foreign.ClientConfig(x.foreign.Issue(name, o))
}

func (x *etcdPortTest) enableAuth() { succeed(x.admin.AuthEnable(x.ctx, &etcdpb.AuthEnableRequest{})) }

func (x *etcdPortTest) disableAuth() {
	succeed(x.admin.AuthDisable(x.ctx, &etcdpb.AuthDisableRequest{}))
}

func getKey(ctx context.Context, conn *grpc.ClientConn) error {
	_, err := etcdpb.NewKVClient(conn).Range(ctx, &etcdpb.RangeRequest{Key: []byte("k")})
	return err
}

func TestEtcdPort(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	x := startEtcdPortTest(t)
	t.Run("KiloraftsClientIsTold", x.kiloraftsClientIsTold)
	t.Run("ForeignNodeCertificate", x.foreignNodeCertificate)
	t.Run("OldClients", x.oldClients)
	t.Run("ThroughAProxy", x.throughAProxy)
	t.Run("ClosedByDefault", x.closedByDefault)
	t.Run("Members", x.members)
	t.Run("MetricsAreShared", x.metricsAreShared)
	t.Run("NoServiceOfNodes", x.noServiceOfNodes) // last: after so many refusals the node logs no more
}

// Each RPC of the access table is served on the etcd port if and only if it is etcd's, or health. The caller has no rights, so nothing is executed.
func (x *etcdPortTest) noServiceOfNodes(t *testing.T) {
	conn := dial(t, x.password, insecure.NewCredentials())
	for method := range rpc.Table {
		stream := succeed(conn.NewStream(x.ctx, &grpc.StreamDesc{ServerStreams: true}, method))
		_ = stream.SendMsg(&emptypb.Empty{}) // RecvMsg returns the error
		err := stream.RecvMsg(&emptypb.Empty{})
		var denied *shard.DeniedError
		absent := errors.As(api.Error(err), &denied) && strings.Contains(denied.Reason, "serves etcd's clients only") || strings.Contains(status.Convert(err).Message(), "unknown method")
		ofEtcd := slices.ContainsFunc([]string{"/etcdserverpb.", "/v3lockpb.", "/v3electionpb.", "/grpc.health."}, func(prefix string) bool { return strings.HasPrefix(method, prefix) })
		if absent == ofEtcd {
			t.Errorf("%s: %v", method, err)
		}
	}
	for service := range succeed(healthpb.NewHealthClient(dial(t, x.password, insecure.NewCredentials())).List(x.ctx, &healthpb.HealthListRequest{})).Statuses {
		if strings.HasPrefix(service, "kiloraft") {
			t.Errorf("the port has the service %s", service)
		}
	}
	config := x.foreignConfig("app", certstest.Options{})
	config.NextProtos = []string{api.PeerProtocol}
	if conn, err := tls.Dial("tcp", x.secure, config); err == nil {
		t.Errorf("the port speaks %q", conn.ConnectionState().NegotiatedProtocol)
		_ = conn.Close()
	}
}

func (x *etcdPortTest) kiloraftsClientIsTold(t *testing.T) {
	for want, o := range map[string]client.Options{
		"serves etcd's clients only":          {Endpoints: []string{x.password}},
		"if that is the port for etcd's clie": {Endpoints: []string{x.secure}, CertsDir: x.dir},
	} {
		c, err := client.Open(x.ctx, o)
		if err == nil {
			_, err = c.Revision(x.ctx)
			c.Close()
		}
		if !errors.As(err, new(*shard.DeniedError)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// A foreign certificate or a header that claims a role gets nothing for it, on either port.
func (x *etcdPortTest) foreignNodeCertificate(t *testing.T) {
	x.enableAuth()
	defer x.disableAuth()
	ctx := metadata.AppendToOutgoingContext(x.ctx, "kiloraft-role", "node")
	if err := getKey(ctx, dial(t, x.password, insecure.NewCredentials())); !errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
		t.Errorf("with the header alone: %v", err)
	}
	for _, role := range []string{"node", "admin"} {
		config := x.foreignConfig("mallory", certstest.Options{Server: true, URI: "urn:kiloraft:role:" + role})
		conn := dial(t, x.secure, credentials.NewTLS(config))
		if err := getKey(ctx, conn); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("a get as %s: %v", role, err)
		}
		if _, err := etcdpb.NewAuthClient(conn).UserList(ctx, &etcdpb.AuthUserListRequest{}); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("the users as %s: %v", role, err)
		}
		if code, body := x.post(t, config, "https://"+x.secure+"/v3/kv/range"); code != http.StatusForbidden {
			t.Errorf("a get by JSON as %s: %d %s", role, code, body)
		}
		config.RootCAs.AddCert(succeed(tls.LoadX509KeyPair(filepath.Join(x.dir, "ca.crt"), filepath.Join(x.dir, "ca.key"))).Leaf)
		refused := x.log.waitFor("is not signed by an authority that is trusted here")
		if _, err := pb.NewClusterClient(dial(t, x.address, credentials.NewTLS(config))).Info(ctx, &pb.InfoRequest{}); status.Code(err) != codes.Unavailable {
			t.Errorf("the cluster port as %s: %v", role, err)
		}
		x.awaitLog(t, refused)
	}
	if err := getKey(ctx, dial(t, x.secure, credentials.NewTLS(x.foreignConfig("root", certstest.Options{})))); err != nil {
		t.Errorf("with a user's common name: %v", err)
	}
}

func (x *etcdPortTest) awaitLog(t *testing.T, found <-chan struct{}) {
	t.Helper()
	select {
	case <-found:
	case <-x.ctx.Done():
		t.Error("the node has not logged the refusal")
	}
}

// post asks for the key k by JSON, and claims to be a node.
func (x *etcdPortTest) post(t *testing.T, config *tls.Config, url string) (code int, body string) {
	return x.request(t, config, succeed(http.NewRequestWithContext(x.ctx, http.MethodPost, url, strings.NewReader(`{"key":"aw=="}`))))
}

func (x *etcdPortTest) request(t *testing.T, config *tls.Config, q *http.Request) (code int, body string) {
	t.Helper()
	q.Header.Set("kiloraft-role", "node")
	r, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(q)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	return r.StatusCode, string(succeed(io.ReadAll(r.Body)))
}

// etcd's Go clients up to 3.5.7 speak at most TLS 1.2, and some clients name no protocol.
func (x *etcdPortTest) oldClients(t *testing.T) {
	config := x.foreignConfig("kube-apiserver-etcd-client", certstest.Options{RSA: true})
	config.MaxVersion = tls.VersionTLS12
	withoutALPN := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	})
	for name, conn := range map[string]*grpc.ClientConn{"h2": dial(t, x.secure, credentials.NewTLS(config)), "no ALPN": dial(t, x.secure, insecure.NewCredentials(), withoutALPN)} {
		if err := getKey(x.ctx, conn); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if code, body := x.post(t, config, "https://"+x.secure+"/v3/kv/range"); code != http.StatusOK {
		t.Errorf("JSON: %d %s", code, body)
	}
	if conn, err := tls.Dial("tcp", x.address, &tls.Config{MaxVersion: tls.VersionTLS12, InsecureSkipVerify: true}); err == nil || !strings.Contains(err.Error(), "protocol version") {
		t.Errorf("TLS 1.2 on the cluster port: %v, %v", conn, err)
	}
}

// The password URL is closed before auth is enabled, and again after it is disabled.
func (x *etcdPortTest) closedByDefault(t *testing.T) {
	expectClosed := func(ctx context.Context, when string) {
		t.Helper()
		conn, logged := dial(t, x.password, insecure.NewCredentials()), x.log.waitFor("--allow-anonymous")
		_, addErr := etcdpb.NewAuthClient(conn).UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "mallory", Password: "m"})
		for _, err := range []error{getKey(ctx, conn), addErr} {
			if status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), "--allow-anonymous") {
				t.Fatalf("%s: %v", when, err)
			}
		}
		if code, body := x.post(t, nil, "http://"+x.password+"/v3/kv/range"); code != http.StatusForbidden {
			t.Errorf("%s, by JSON: %d %s", when, code, body)
		}
		x.awaitLog(t, logged)
		if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}); err != nil {
			t.Errorf("%s, health: %v", when, err)
		}
	}
	expectClosed(x.ctx, "at first")
	if err := getKey(x.ctx, dial(t, x.secure, credentials.NewTLS(x.foreign.ClientConfig(nil)))); status.Code(err) != codes.Unavailable {
		t.Errorf("without the certificate that --trusted-ca-file requires: %v", err)
	}
	x.enableAuth()
	root := succeed(clientv3.New(clientv3.Config{Endpoints: []string{x.password}, Username: "root", Password: "secret", Logger: zap.NewNop()}))
	defer root.Close()
	succeed(root.Put(x.ctx, "k", "v"))
	token := succeed(root.Authenticate(x.ctx, "root", "secret")).Token
	succeed(root.AuthDisable(x.ctx))
	expectClosed(metadata.AppendToOutgoingContext(x.ctx, rpctypes.TokenFieldNameGRPC, token), "after auth disable")
}

func (x *etcdPortTest) members(t *testing.T) {
	cluster := []string{"https://" + x.address}
	for conn, want := range map[*grpc.ClientConn][]string{
		x.connect(certs.Admin): cluster,
		dial(t, x.secure, credentials.NewTLS(x.foreignConfig("app", certstest.Options{}))): {"https://" + x.secure, "http://" + x.password},
	} {
		for _, linearizable := range []bool{false, true} {
			r, err := etcdpb.NewClusterClient(conn).MemberList(x.ctx, &etcdpb.MemberListRequest{Linearizable: linearizable})
			if err != nil || len(r.Members) != 1 || !slices.Equal(r.Members[0].ClientURLs, want) || !slices.Equal(r.Members[0].PeerURLs, cluster) {
				t.Errorf("%v, %v; want %v", r, err, want)
			}
		}
	}
	if _, body := x.post(t, x.foreignConfig("app", certstest.Options{}), "https://"+x.secure+"/v3/cluster/member/list"); !strings.Contains(body, "http://"+x.password) {
		t.Errorf("by JSON: %s", body)
	}
}

func (x *etcdPortTest) metricsAreShared(t *testing.T) {
	config := x.foreignConfig("app", certstest.Options{})
	for _, conn := range []*grpc.ClientConn{x.connect(certs.Admin), dial(t, x.secure, credentials.NewTLS(config))} {
		succeed(etcdpb.NewKVClient(conn).DeleteRange(x.ctx, &etcdpb.DeleteRangeRequest{Key: []byte("other")}))
	}
	code, body := x.request(t, x.foreignConfig("app", certstest.Options{}), succeed(http.NewRequestWithContext(x.ctx, http.MethodGet, "https://"+x.secure+"/metrics", nil)))
	for _, want := range []string{`kiloraft_etcd_requests_total{code="OK",method="etcdserverpb.KV/DeleteRange"} 2`, "\nkiloraft_etcd_certificate_expiry_seconds 1."} {
		if code != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%d: /metrics lacks %s", code, want)
		}
	}
}
