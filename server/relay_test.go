package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/rpc/listener"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// A node relays with its own certificate at hand. The target must see the caller's, and the caller the target's.
func TestRelayedCallsHaveTheCallersRole(t *testing.T) {
	n := startSecureServer(t)
	info := succeed(pb.NewClusterClient(n.connect(certs.Client)).Info(t.Context(), &pb.InfoRequest{}))
	target := api.RelayTarget{Cluster: succeed(api.ToClusterID(info.ClusterId)), Node: shard.NodeID(info.NodeId)}
	relayed := func(role certs.Role, address string) *grpc.ClientConn {
		tunnel := succeed(dialer.OpenTunnel(t.Context(), n.connect(role), target, dialer.TunnelEvents{}))
		return dial(t, address, n.credentials(role), tunnel.DialOption())
	}
	for _, role := range []certs.Role{certs.Client, certs.Admin, certs.Node} {
		conn := relayed(role, n.address)
		_, peerErr := pb.NewPeerClient(conn).NodeReport(t.Context(), &pb.NodeReportRequest{})
		_, adminErr := pb.NewAdminClient(conn).Init(t.Context(), &pb.InitRequest{})
		if status.Code(peerErr) == codes.PermissionDenied == (role == certs.Node) || status.Code(adminErr) == codes.PermissionDenied == (role == certs.Admin) {
			t.Errorf("as %s a call for nodes returns %v, and one for admins %v", role, peerErr, adminErr)
		}
	}
	if _, err := pb.NewClusterClient(relayed(certs.Client, "other.test:7400")).Info(t.Context(), &pb.InfoRequest{}); err == nil || !strings.Contains(err.Error(), "the certificate of the node at other.test:7400") {
		t.Errorf("a target whose certificate lacks its name: %v", err)
	}
}

var relayCluster = shard.ClusterID{1}

// startRelay serves the relay of node 1, with two slots. Node 2 echoes, and node 3 is down. A nil stop is a
// node without relays.
func startRelay(t *testing.T, stop *stopSignals) (open func(api.RelayTarget, dialer.TunnelEvents) (*dialer.Tunnel, error)) {
	conn := serveRelay(t, stop, 2)()
	return func(target api.RelayTarget, events dialer.TunnelEvents) (*dialer.Tunnel, error) {
		return dialer.OpenTunnel(t.Context(), conn, target, events)
	}
}

// serveRelay is startRelay for any number of slots and of connections.
func serveRelay(t *testing.T, stop *stopSignals, slots int) (connect func() *grpc.ClientConn) {
	echo := porttest.Listen(t)
	go func() {
		for {
			conn, err := echo.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	addresses := map[shard.NodeID]string{2: echo.Addr().String(), 3: porttest.Reserve(t)}
	port := &listener.Port{Socket: succeed(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})), All: listener.NewConnections(8*slots, 64<<20, slog.New(slog.DiscardHandler))}
	rpc := grpc.NewServer(api.ServerOptions()...)
	api.RegisterRelay(rpc, &relayService{cluster: relayCluster, self: 1, address: func(n shard.NodeID) string { return addresses[n] },
		port: port, slots: make(chan struct{}, slots), stop: stop})
	go func() { _ = rpc.Serve(port) }()
	t.Cleanup(rpc.Stop)
	return func() *grpc.ClientConn {
		return dial(t, port.Addr().String(), certs.Plaintext(), dialer.Options()...)
	}
}

func TestOneConnectionLeavesRelaysForOthers(t *testing.T) {
	connect := serveRelay(t, newStopSignals(), 2*relaysPerConnectionMax)
	open := func(conn *grpc.ClientConn) (*dialer.Tunnel, error) {
		return dialer.OpenTunnel(t.Context(), conn, api.RelayTarget{Cluster: relayCluster, Node: 2}, dialer.TunnelEvents{})
	}
	greedy := connect()
	var last *dialer.Tunnel
	for range relaysPerConnectionMax {
		last = succeed(open(greedy))
	}
	if _, err := open(greedy); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "for one caller's connection") {
		t.Fatalf("one more: %v", err)
	}
	succeed(open(connect()))
	_ = last.Close()
	_, err := open(greedy)
	for status.Code(err) == codes.ResourceExhausted { // until the relay has seen the end
		_, err = open(greedy)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestRelayRefusals(t *testing.T) {
	open, echo := startRelay(t, newStopSignals()), api.RelayTarget{Cluster: relayCluster, Node: 2}
	expect := func(target api.RelayTarget, want string) {
		t.Helper()
		if _, err := open(target, dialer.TunnelEvents{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", target, err, want)
		}
	}
	expect(api.RelayTarget{Cluster: shard.ClusterID{2}, Node: 2}, "is not the cluster of this node")
	expect(api.RelayTarget{Cluster: relayCluster, Node: 4}, "node 1 knows no node 4")
	expect(api.RelayTarget{Cluster: relayCluster, Node: 3}, "node 1 cannot reach node 3")
	first := succeed(open(echo, dialer.TunnelEvents{}))
	succeed(open(echo, dialer.TunnelEvents{}))
	expect(echo, "node 1 relays 2 connections, which is its limit")
	_ = first.Close()
	for { // until the relay has seen the end
		if _, err := open(echo, dialer.TunnelEvents{}); status.Code(err) != codes.ResourceExhausted {
			if err != nil {
				t.Error(err)
			}
			break
		}
	}
}

func TestRelayCopiesBytesUntilItStops(t *testing.T) {
	stop, progress := newStopSignals(), 0
	left, leave := context.WithCancel(t.Context())
	tunnel := succeed(startRelay(t, stop)(api.RelayTarget{Cluster: relayCluster, Node: 2}, dialer.TunnelEvents{Progress: func() { progress++ }, Leaving: leave}))
	sent := bytes.Repeat([]byte("0123456789a"), 100_000)
	go func() { _, _ = tunnel.Write(sent) }()
	got := make([]byte, len(sent))
	if _, err := io.ReadFull(tunnel, got); err != nil || !bytes.Equal(got, sent) || progress == 0 {
		t.Fatalf("error %v, equal: %t, %d signs of progress", err, bytes.Equal(got, sent), progress)
	}
	close(stop.leave)
	context.AfterFunc(left, func() { close(stop.cut) })
	if _, err := tunnel.Read(got); !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("after the relay has stopped: %v", err)
	}
}
