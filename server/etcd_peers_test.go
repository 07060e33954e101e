package server_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func (n *etcdNode) dial(target string, creds credentials.TransportCredentials) *grpc.ClientConn {
	conn := must(grpc.NewClient(target, append(api.DialOptions(), grpc.WithTransportCredentials(creds))...))
	n.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// trust gives the node etcd's way to trust its peers, and its clients a Unix socket. A nil cfg is a secret.
func (n *etcdNode) trust(cfg *certs.PeerConfig) {
	dir := must(os.MkdirTemp("", "")) // a socket's path is short
	n.t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if cfg == nil {
		cfg = &certs.PeerConfig{SecretFile: filepath.Join(dir, certs.SecretName)}
	}
	url := "unix://" + filepath.Join(dir, "socket")
	n.cfg.Insecure, n.cfg.Peers = false, cfg
	n.cfg.EtcdPort = server.EtcdPortConfig{SocketURLs: []string{url}, AllowPlaintext: true, AllowAnonymous: true}
	conn := n.dial(url, insecure.NewCredentials())
	n.ClusterClient, n.KVClient = etcdpb.NewClusterClient(conn), etcdpb.NewKVClient(conn)
}

func peerConfig(ca, c *certstest.Certificate) *certs.PeerConfig {
	return &certs.PeerConfig{CertFile: c.CertFile, KeyFile: c.KeyFile, AuthoritiesFile: ca.CertFile}
}

func TestOnlyMembersGetTheSecret(t *testing.T) {
	nodes := newEtcdNodes(t, 2, 2)
	a, b, ctx := nodes[0], nodes[1], t.Context()
	a.trust(nil)
	b.trust(nil)
	startEtcdNodes(a, b)
	a.put()
	b.expectKey()

	conn := a.dial("passthrough:///"+a.cfg.Listen, credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}))
	must(pb.NewClusterClient(conn).Info(ctx, &pb.InfoRequest{}))
	for what, call := range map[string]func() (any, error){
		"a read": func() (any, error) {
			return etcdpb.NewKVClient(conn).Range(ctx, &etcdpb.RangeRequest{Key: []byte("k")})
		},
		"the status": func() (any, error) { return pb.NewClusterClient(conn).Status(ctx, &pb.StatusRequest{}) },
		"a report":   func() (any, error) { return pb.NewPeerClient(conn).NodeReport(ctx, &pb.NodeReportRequest{}) },
		"a join at an address that is not listed": func() (any, error) {
			return pb.NewPeerClient(conn).Join(ctx, &pb.JoinRequest{Address: porttest.Reserve(t), Token: 1})
		},
	} {
		if _, err := call(); !errors.As(api.Error(err), new(*shard.DeniedError)) {
			t.Errorf("%s without the secret: %v", what, err)
		}
	}

	// The folder of a member's secret serves Kiloraft's commands.
	source := must(certs.OpenClient(filepath.Dir(b.cfg.Peers.SecretFile), "", slog.New(slog.DiscardHandler)))
	admin := pb.NewAdminClient(a.dial("passthrough:///"+a.cfg.Listen, source.ClientCredentials()))
	must(admin.SetSetting(ctx, &pb.SetSettingRequest{Name: catalog.KVRetention, Value: "1h"}))
}

// A member opens only its first peer URL, so anybody on its machine may listen at the second.
func TestNobodyReplacesAMemberFromItsSecondURL(t *testing.T) {
	nodes := newEtcdNodes(t, 2, 1)
	a, other := nodes[0], nodes[1]
	a.trust(nil)
	other.trust(nil)
	a.cfg.Member.PeerURLs = append(a.cfg.Member.PeerURLs, other.cfg.Member.PeerURLs...)
	startEtcdNodes(a)
	other.start()
	select {
	case <-other.ready:
		t.Error("it has joined")
	case <-other.ended:
		if other.err == nil || !strings.Contains(other.err.Error(), fmt.Sprintf("member %x runs at %s", a.id, a.cfg.Listen)) {
			t.Errorf("it ends with %v", other.err)
		}
	}
}

func TestWhichCertificateIsAMember(t *testing.T) {
	a := newEtcdNodes(t, 1, 1)[0]
	ca := certstest.NewAuthority(t, "etcd")
	own, other := ca.Issue("a", certstest.Options{Server: true}), ca.Issue("b", certstest.Options{Server: true})
	apiserver := ca.Issue("apiserver", certstest.Options{URI: "urn:kiloraft:role:node"})
	elsewhere := ca.Issue("a", certstest.Options{Server: true, IP: "192.0.2.1"})
	caller, twin := ca.Issue("members", certstest.Options{}), ca.Issue("members", certstest.Options{})
	here, far := ca.Issue("b", certstest.Options{IP: "127.0.0.1"}), ca.Issue("b", certstest.Options{IP: "192.0.2.1"})
	callsAsClient := func(clients *certstest.Certificate) func(*certs.PeerConfig) {
		return func(c *certs.PeerConfig) {
			c.ClientCertFile, c.ClientKeyFile = caller.CertFile, caller.KeyFile
			c.ClientAuthoritiesFile = clients.CertFile
		}
	}
	revocations := filepath.Join(t.TempDir(), "crl")
	must(0, os.WriteFile(revocations, ca.Revoke(other), 0o600))
	for _, c := range []struct {
		change            func(*certs.PeerConfig)
		accepted, refused []*certstest.Certificate
	}{
		{func(*certs.PeerConfig) {},
			[]*certstest.Certificate{other}, []*certstest.Certificate{apiserver, elsewhere, here, nil}},
		{callsAsClient(ca), []*certstest.Certificate{twin, here, other}, []*certstest.Certificate{apiserver, far}},
		{callsAsClient(certstest.NewAuthority(t, "clients")),
			[]*certstest.Certificate{apiserver}, []*certstest.Certificate{far}},
		{func(c *certs.PeerConfig) { c.AnyAddress, c.RevocationsFile = true, revocations },
			[]*certstest.Certificate{elsewhere}, []*certstest.Certificate{other}},
		{func(c *certs.PeerConfig) { c.AllowedNames = []string{"a", "apiserver"} },
			[]*certstest.Certificate{apiserver}, []*certstest.Certificate{other}},
		{func(c *certs.PeerConfig) { c.AnyAddress, c.AllowedHosts = true, []string{"localhost"} },
			[]*certstest.Certificate{other}, []*certstest.Certificate{elsewhere}},
	} {
		a.trust(peerConfig(ca, own))
		c.change(a.cfg.Peers)
		startEtcdNodes(a)
		for i, caller := range append(c.accepted, c.refused...) {
			conn := a.dial("passthrough:///"+a.cfg.Listen, credentials.NewTLS(ca.ClientConfig(caller)))
			_, err := pb.NewClusterClient(conn).Info(t.Context(), &pb.InfoRequest{})
			if (err == nil) != (i < len(c.accepted)) {
				t.Errorf("%+v, caller %d: %v", a.cfg.Peers, i, err)
			}
			_ = conn.Close()
		}
		a.stop()
	}
}

func TestMembersCallFromTheAddressOfTheirClientCertificate(t *testing.T) {
	cputest.Long(t)
	const local = "127.0.0.2"
	needLoopback(t, local)
	nodes, ca := newEtcdNodes(t, 2, 2), certstest.NewAuthority(t, "etcd")
	for _, n := range nodes {
		n.trust(peerConfig(ca, ca.Issue("server", certstest.Options{Server: true})))
		caller := ca.Issue(n.cfg.Member.Name, certstest.Options{IP: local})
		n.cfg.Peers.ClientCertFile, n.cfg.Peers.ClientKeyFile = caller.CertFile, caller.KeyFile
		n.cfg.Member.LocalAddr = netip.MustParseAddr(local)
	}
	startEtcdNodes(nodes...)
	nodes[0].put()
	nodes[1].expectKey()
}

func TestAMemberReportsASharedAuthority(t *testing.T) {
	a, url := newEtcdNodes(t, 1, 1)[0], "http://"+porttest.Reserve(t)
	ca := certstest.NewAuthority(t, "etcd")
	own := ca.Issue("a", certstest.Options{Server: true})
	for _, c := range []struct {
		clients *certstest.Certificate
		names   []string
		want    string
	}{{ca, nil, "1"}, {ca, []string{"a"}, "0"}, {certstest.NewAuthority(t, "clients"), nil, "0"}} {
		a.trust(peerConfig(ca, own))
		a.cfg.Peers.AllowedNames = c.names
		a.cfg.EtcdPort = server.EtcdPortConfig{ListenURLs: []string{"https://127.0.0.1:0"}, MetricsURLs: []string{url},
			CertFile: own.CertFile, KeyFile: own.KeyFile, TrustedCAFile: c.clients.CertFile, AllowPlaintext: true}
		startEtcdNodes(a)
		r := must((&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(url + "/metrics"))
		text := string(must(io.ReadAll(r.Body)))
		_ = r.Body.Close()
		if !strings.Contains(text, "\nkiloraft_member_shares_authority "+c.want) {
			t.Errorf("with %s and the names %v the gauge is not %s", c.clients.CertFile, c.names, c.want)
		}
		a.stop()
	}
}

func TestMetricsURLsServeNoKeys(t *testing.T) {
	a, url := newEtcdNodes(t, 1, 1)[0], "http://"+porttest.Reserve(t)
	a.trust(nil)
	a.cfg.EtcdPort.MetricsURLs = []string{url}
	startEtcdNodes(a)
	for path, want := range map[string]int{"/readyz": 200, "/metrics": 200, "/v3/kv/range": 404, "/debug/pprof/": 404} {
		r := must(http.Get(url + path))
		_, _ = io.Copy(io.Discard, r.Body)
		if _ = r.Body.Close(); r.StatusCode != want {
			t.Errorf("%s: %s", path, r.Status)
		}
	}
}

// newLoneFounder returns three members, of which the first lists only itself. It has lost its store.
func newLoneFounder(t *testing.T) []*etcdNode {
	cputest.Long(t)
	nodes, ca := newEtcdNodes(t, 3, 1), certstest.NewAuthority(t, "etcd")
	nodes[0].cfg.Member.Remote = true
	for i, n := range nodes {
		n.trust(peerConfig(ca, ca.Issue(n.cfg.Member.Name, certstest.Options{Server: true})))
		if i > 0 {
			must(nodes[0].add(n, false))
		}
		startEtcdNodes(n)
	}
	nodes[0].put()
	nodes[0].stop()
	must(0, os.RemoveAll(nodes[0].cfg.Store))
	return nodes
}

func TestAWipedFounderIsCalledBack(t *testing.T) {
	a := newLoneFounder(t)[0]
	startEtcdNodes(a)
	a.expectKey()
}

func TestASecondClusterEndsWhenItIsCalled(t *testing.T) {
	nodes := newLoneFounder(t)
	nodes[1].stop()
	nodes[2].stop()
	startEtcdNodes(nodes[0])
	startEtcdNodes(nodes[1:]...)
	if <-nodes[0].ended; !errors.Is(nodes[0].err, node.ErrSecondCluster) {
		t.Errorf("it ends with %v", nodes[0].err)
	}
}

func TestACallWithoutACertificateEndsNobody(t *testing.T) {
	cputest.Long(t)
	a := newEtcdNodes(t, 1, 1)[0]
	a.cfg.Member.Remote = true
	a.trust(nil)
	startEtcdNodes(a)
	conn := a.dial("passthrough:///"+a.cfg.Listen, credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}))
	call := &pb.MemberCall{ClusterId: []byte("0123456789abcdef"), Address: a.cfg.Listen, Majority: true,
		CalleeAddress: a.cfg.Listen, CalleeName: a.cfg.Member.Name}
	must(pb.NewClusterClient(conn).Info(t.Context(), &pb.InfoRequest{CheckedMemberCall: call}))
	a.put()
	a.stop()
	startEtcdNodes(a) // a store that was taken out of service does not start
}
