package server_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/admin/console"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// bothUsages is the profile of members and clients. It names the host of all of them.
var bothUsages = certstest.Options{Server: true}

// certifiedMember has one authority for both of its ports.
type certifiedMember struct {
	*etcdNode
	ca, own *certstest.Certificate
}

func certify(n *etcdNode, ca *certstest.Certificate) certifiedMember {
	m := certifiedMember{n, ca, ca.Issue(n.cfg.Member.Name, bothUsages)}
	n.cfg.Insecure, n.cfg.Peers = false, peerConfig(ca, m.own)
	n.cfg.EtcdPort = server.EtcdPortConfig{ListenURLs: []string{"https://127.0.0.1:0"}, CertFile: m.own.CertFile,
		KeyFile: m.own.KeyFile, TrustedCAFile: ca.CertFile, ClientCertAuth: true}
	return m
}

func (m certifiedMember) peerPort(c *certstest.Certificate) *grpc.ClientConn {
	return m.dial("passthrough:///"+m.cfg.Listen, credentials.NewTLS(m.ca.ClientConfig(c)))
}

// enableAuth puts a key, and adds root and some users without any right.
func (m certifiedMember) enableAuth(names ...string) {
	conn, ctx := m.peerPort(m.own), m.t.Context()
	must(etcdpb.NewKVClient(conn).Put(ctx, &etcdpb.PutRequest{Key: []byte("k")}))
	users, options := etcdpb.NewAuthClient(conn), &authpb.UserAddOptions{NoPassword: true}
	for _, name := range append(names, "root") {
		must(users.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: name, Options: options}))
	}
	must(users.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	must(users.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
}

// expectServed checks that the peer port serves a certificate in all of the ways that need rights, or in none.
func (m certifiedMember) expectServed(c *certstest.Certificate, want bool) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	conn, key := m.peerPort(c), []byte("k")
	defer conn.Close()
	asNode := metadata.AppendToOutgoingContext(ctx, authn.RoleHeader, "node")
	errOf := func(_ any, err error) error { return err }
	snapshot := must(etcdpb.NewMaintenanceClient(conn).Snapshot(ctx, &etcdpb.SnapshotRequest{}))
	for way, err := range map[string]error{
		"snapshot":        errOf(snapshot.Recv()),
		"range":           errOf(etcdpb.NewKVClient(conn).Range(ctx, &etcdpb.RangeRequest{Key: key})),
		"range as a node": errOf(etcdpb.NewKVClient(conn).Range(asNode, &etcdpb.RangeRequest{Key: key})),
		"inspection":      errOf(pb.NewClusterClient(conn).InspectKey(ctx, &pb.InspectKeyRequest{Key: key})),
		"users":           errOf(pb.NewAdminClient(conn).ExportPolicy(ctx, &pb.ExportPolicyRequest{})),
		"backup":          errOf(pb.NewAdminClient(conn).GetBackup(asNode, &pb.GetBackupRequest{})),
		"standby":         errOf(standbypb.NewStandbyClient(conn).Get(ctx, &standbypb.GetRequest{})),
		"native":          m.nativeGet(ctx, c),
		"JSON":            m.post(c, "/v3/kv/range", `{"key":"aw=="}`),
		"console":         m.post(c, console.PathOf(pb.Cluster_Status_FullMethodName), `{}`),
	} {
		if (err == nil) != want || status.Code(err) == codes.Unavailable || ctx.Err() != nil {
			m.t.Errorf("%s of %q at member %s: %v", way, c.Pair.Leaf.Subject.CommonName, m.cfg.Member.Name, err)
		}
	}
}

func (m certifiedMember) nativeGet(ctx context.Context, c *certstest.Certificate) error {
	keys, err := client.Open(ctx, client.Options{Endpoints: []string{m.cfg.Listen}, Logger: m.cfg.Logger,
		Dialer: router.NewGRPCDialer(credentials.NewTLS(m.ca.ClientConfig(c)))})
	if err != nil {
		return err
	}
	defer keys.Close()
	_, err = keys.Get(ctx, []byte("k"))
	return err
}

func (m certifiedMember) post(c *certstest.Certificate, path, body string) error {
	q := must(http.NewRequest(http.MethodPost, "https://"+m.cfg.Listen+path, strings.NewReader(body)))
	q.Header.Set("Content-Type", "application/json")
	q.Header.Set("Grpc-Metadata-"+authn.RoleHeader, "node")
	r := must((&http.Transport{TLSClientConfig: m.ca.ClientConfig(c), DisableKeepAlives: true}).RoundTrip(q))
	defer r.Body.Close()
	if text := must(io.ReadAll(r.Body)); r.StatusCode != http.StatusOK {
		return errors.New(string(text))
	}
	return nil
}

// rangeThrough reads on a connection for which a relay has vouched with its own certificate.
func (m certifiedMember) rangeThrough(relay certifiedMember, c *certstest.Certificate) (*etcdpb.RangeResponse, error) {
	first, ctx := relay.peerPort(c), m.t.Context()
	defer first.Close()
	cluster := must(api.ToClusterID(must(pb.NewClusterClient(first).Info(ctx, &pb.InfoRequest{})).ClusterId))
	target := api.RelayTarget{Cluster: cluster, Node: m.node}
	conn := must(grpc.NewClient("passthrough:///"+m.cfg.Listen,
		grpc.WithTransportCredentials(credentials.NewTLS(m.ca.ClientConfig(c))),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			return dialer.OpenTunnel(ctx, first, target, dialer.TunnelEvents{})
		})))
	defer conn.Close()
	return etcdpb.NewKVClient(conn).Range(ctx, &etcdpb.RangeRequest{Key: []byte("k")})
}

func TestThePeerPortEnforcesUsersRights(t *testing.T) {
	cputest.Long(t)
	ca := certstest.NewAuthority(t, "etcd")
	a := certify(newEtcdNodes(t, 1, 1)[0], ca)
	app, root, revoked := ca.Issue("app", bothUsages), ca.Issue("root", bothUsages), ca.Issue("root", bothUsages)
	a.cfg.Peers.AnyAddress, a.cfg.EtcdPort.ClientCRLFile = true, filepath.Join(t.TempDir(), "crl")
	must(0, os.WriteFile(a.cfg.EtcdPort.ClientCRLFile, ca.Revoke(revoked), 0o600))
	startEtcdNodes(a.etcdNode)

	conn := a.peerPort(app)
	must(pb.NewAdminClient(conn).GetBackup(t.Context(), &pb.GetBackupRequest{})) // authentication is off
	watch := must(etcdpb.NewWatchClient(conn).Watch(t.Context()))
	must(0, watch.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{
		CreateRequest: &etcdpb.WatchCreateRequest{Key: []byte("later")}}}))
	must(watch.Recv())
	a.enableAuth("app")
	must(etcdpb.NewKVClient(a.peerPort(root)).Put(t.Context(), &etcdpb.PutRequest{Key: []byte("later")}))
	if r, err := watch.Recv(); err == nil {
		t.Errorf("a watch from before authentication gets %v", r)
	}
	if _, err := pb.NewPeerClient(conn).NodeReport(t.Context(), &pb.NodeReportRequest{}); err == nil {
		t.Error("a user passes as a node")
	}

	served := []*certstest.Certificate{a.own, ca.Issue("a", bothUsages), root}
	namesake := ca.Issue("a", certstest.Options{Server: true, IP: "192.0.2.1"})
	for _, c := range append(served, app, revoked, namesake, ca.Issue("no user", bothUsages), ca.Issue("", bothUsages)) {
		a.expectServed(c, slices.Contains(served, c))
	}
}

func TestFlagsDecideWhoNeedsAUserOnThePeerPort(t *testing.T) {
	cputest.Long(t)
	ca := certstest.NewAuthority(t, "etcd")
	a := certify(newEtcdNodes(t, 1, 1)[0], ca)
	startEtcdNodes(a.etcdNode)
	a.enableAuth("app")
	allowHost := func() { a.cfg.Peers.AllowedHosts = []string{"localhost"} }
	separate := func() { a.cfg.EtcdPort.TrustedCAFile = certstest.NewAuthority(t, "clients").CertFile }
	for _, c := range []struct {
		change func()
		caller *certstest.Certificate
		served bool
	}{
		{func() { a.cfg.EtcdPort.ClientCertAuth = false }, ca.Issue("root", bothUsages), false},
		{func() { a.cfg.Peers.AllowedNames = []string{"a", "app"} }, ca.Issue("app", bothUsages), true},
		{allowHost, ca.Issue("operator", bothUsages), true},
		{allowHost, ca.Issue("app", bothUsages), false},
		{separate, ca.Issue("app", certstest.Options{}), true},
	} {
		a.stop()
		a = certify(a.etcdNode, ca)
		c.change()
		startEtcdNodes(a.etcdNode)
		a.expectServed(c.caller, c.served)
	}
}

func TestMembersKnowEachOthersCertificates(t *testing.T) {
	cputest.Long(t)
	nodes, ca := newEtcdNodes(t, 3, 3), certstest.NewAuthority(t, "etcd")
	a, b, c := certify(nodes[0], ca), certify(nodes[1], ca), certify(nodes[2], ca)
	calling := ca.Issue("b calls", bothUsages)
	b.cfg.Peers.ClientCertFile, b.cfg.Peers.ClientKeyFile = calling.CertFile, calling.KeyFile
	startEtcdNodes(nodes...)
	a.enableAuth("app", "b calls") // which must not cut b off
	for _, m := range []certifiedMember{a, b, c} {
		m.expectServed(calling, true)
		m.expectServed(c.own, true)
		m.expectServed(ca.Issue("no user", bothUsages), false)
	}
	must(c.rangeThrough(a, calling))
	c.expect(rpctypes.ErrGRPCPermissionDenied)(c.rangeThrough(a, ca.Issue("app", bothUsages)))
	c.stop()
	a.stop()
	startEtcdNodes(a.etcdNode)
	a.expectServed(calling, true)
	a.expectServed(c.own, true) // which this process has never seen
	a.expectServed(ca.Issue("app", bothUsages), false)
}
