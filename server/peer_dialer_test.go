package server

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestConnectionsFollowThePath(t *testing.T) {
	d := newPeerDialer(certs.Plaintext(), netip.Addr{}, nil)
	defer d.close()
	d.cluster = relayCluster
	direct := links.Path{Node: 2, Address: porttest.Reserve(t)} // only the relay reaches node 2, which echoes
	if _, err := d.dial(t.Context(), direct.Address); err == nil {
		t.Fatal("the direct path works")
	}
	if first, second := d.Dialed(direct.Address), d.Dialed(direct.Address); !first || second {
		t.Errorf("after one dial, Dialed returns %v and %v", first, second)
	}
	relayed := direct
	relayed.Relay, relayed.RelayAddress = 1, serveRelay(t, newStopSignals(), 2)().Target()[len("passthrough:///"):]
	d.Use(relayed)
	conn, silent := succeed(d.dial(t.Context(), direct.Address)), succeed(d.dial(t.Context(), direct.Address))
	defer conn.Close()
	defer silent.Close()
	echo := make([]byte, 2)
	succeed(conn.Write([]byte("hi")))
	if _, err := io.ReadFull(conn, echo); err != nil || string(echo) != "hi" {
		t.Fatalf("read %q, %v", echo, err)
	}
	// The transport gives a silent node up by a deadline.
	err := silent.SetReadDeadline(time.Now().Add(time.Millisecond))
	if _, late := silent.Read(echo); err != nil || !errors.Is(late, os.ErrDeadlineExceeded) {
		t.Errorf("setting a deadline: %v; reading after it: %v", err, late)
	}
	d.Use(direct)
	if _, err := conn.Read(echo); err == nil {
		t.Error("a connection outlives its path")
	}
}

func TestQuestionFillsAJumboFrameInEachDirection(t *testing.T) {
	n, proxy := startSecureServer(t), porttest.Listen(t)
	info := succeed(pb.NewClusterClient(n.connect(certs.Client)).Info(t.Context(), &pb.InfoRequest{}))
	d := newPeerDialer(n.credentials(certs.Node), netip.Addr{}, nil)
	defer d.close()
	d.cluster = succeed(api.ToClusterID(info.ClusterId))
	path := links.Path{Node: shard.NodeID(info.NodeId), Address: proxy.Addr().String()}
	answered, copied := make(chan bool, 1), make(chan int64, 2)
	d.Ask(path, time.Minute, func(ok bool) { answered <- ok })
	pass := func(target, source net.Conn) {
		defer target.Close()
		bytes, _ := io.Copy(target, source)
		copied <- bytes
	}
	near, far := succeed(proxy.Accept()), succeed(net.Dial("tcp", n.address))
	go pass(near, far)
	go pass(far, near)
	if ok, least := <-answered, min(<-copied, <-copied); !ok || least < 9216 {
		t.Errorf("answered: %v; one direction has carried %d bytes", ok, least)
	}
	if d.Dialed(path.Address) {
		t.Error("a question counts as a dial, and so causes the next one")
	}
}
