package server_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func needLoopback(t *testing.T, address string) {
	l, err := net.Listen("tcp", address+":0")
	if err != nil {
		t.Skipf("it needs a second loopback address: %v", err) //lacking: 127.0.0.2, as on macOS
	}
	_ = l.Close()
}

// The members are at 127.0.0.1, and the caller's certificate names only 127.0.0.2.
func TestMemberWhoseCertificateNamesItsAddressIsRelayed(t *testing.T) {
	cputest.Long(t)
	const home, elsewhere = "127.0.0.2", "127.0.0.1"
	needLoopback(t, home)
	nodes, ca := newEtcdNodes(t, 2, 2), certstest.NewAuthority(t, "etcd")
	caller := ca.Issue("caller", certstest.Options{Server: true, IP: home})
	revoked := ca.Issue("revoked", certstest.Options{Server: true, IP: home})
	for _, n := range nodes {
		n.trust(peerConfig(ca, ca.Issue(n.cfg.Member.Name, certstest.Options{Server: true})))
	}
	relay, target := nodes[0], nodes[1]
	target.cfg.Peers.RevocationsFile = filepath.Join(t.TempDir(), "crl")
	must(0, os.WriteFile(target.cfg.Peers.RevocationsFile, ca.Revoke(revoked), 0o600))
	startEtcdNodes(nodes...)

	from := func(ip string) grpc.DialOption {
		return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}).DialContext(ctx, "tcp", address)
		})
	}
	connect := func(n *etcdNode, c *certstest.Certificate, way grpc.DialOption) *grpc.ClientConn {
		creds := grpc.WithTransportCredentials(credentials.NewTLS(ca.ClientConfig(c)))
		conn := must(grpc.NewClient("passthrough:///"+n.cfg.Listen, append(api.DialOptions(), creds, way)...))
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	ask := func(c *certstest.Certificate, way grpc.DialOption) (*pb.InfoResponse, error) {
		return pb.NewClusterClient(connect(target, c, way)).Info(t.Context(), &pb.InfoRequest{})
	}
	info := must(ask(caller, from(home)))
	open := func(ip string) (*dialer.Tunnel, error) {
		to := api.RelayTarget{Cluster: must(api.ToClusterID(info.ClusterId)), Node: shard.NodeID(info.NodeId)}
		return dialer.OpenTunnel(t.Context(), connect(relay, caller, from(ip)), to, dialer.TunnelEvents{})
	}

	if _, err := ask(caller, must(open(home)).DialOption()); err != nil {
		t.Errorf("through the relay: %v", err)
	}
	if _, err := ask(caller, from(elsewhere)); err == nil {
		t.Error("the target accepts a caller from the relay's machine")
	}
	if _, err := open(elsewhere); err == nil {
		t.Error("the relay accepts a caller from another address")
	}
	for name, c := range map[string]*certstest.Certificate{"no": nil, "a revoked": revoked,
		"a client's": ca.Issue("apiserver", certstest.Options{})} {
		if _, err := ask(c, must(open(home)).DialOption()); err == nil {
			t.Errorf("the target accepts %s certificate through the relay", name)
		}
	}
}
