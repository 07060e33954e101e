package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
)

// rawPeer opens connections and streams to a node and sends arbitrary frames.
type rawPeer struct {
	t       *testing.T
	address string
	conn    *grpc.ClientConn // for snapshots
}

func dialRaw(t *testing.T, address string) rawPeer {
	conn, err := grpc.NewClient("passthrough:///"+address, append(api.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return rawPeer{t, address, conn}
}

// context returns a context that ends with the test or after testTimeout.
func (p rawPeer) context() context.Context {
	ctx, cancel := context.WithTimeout(p.t.Context(), hosttest.Timeout)
	p.t.Cleanup(cancel)
	return ctx
}

// open opens a connection for messages.
func (p rawPeer) open(frames ...[]byte) *peerConn {
	p.t.Helper()
	raw, err := dialPlain(p.context(), p.address)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = raw.Close() })
	if err := raw.SetDeadline(time.Now().Add(hosttest.Timeout)); err != nil {
		p.t.Fatal(err)
	}
	conn := newPeerConn(raw)
	for _, f := range frames {
		if conn.Send(f, nil) != nil {
			break // the node has ended the connection, and its answer says why
		}
	}
	return conn
}

func handshakeOf(node shard.NodeID, incarnation, process uint64) []byte {
	return appendHandshakeRequest(nil, &handshakeRequest{Cluster: testCluster, Node: node, Incarnation: incarnation, Process: process, Target: 1, Address: "elsewhere:1",
		Versions: testVersions})
}

func messagesFrame(texts ...string) []byte {
	b := []byte{frameMessages}
	for _, text := range texts {
		b = encodeOf(text)(b)
	}
	return b
}

// answer returns the handshake reply.
func answer(t *testing.T, s stream) (handshakeReply, error) {
	t.Helper()
	b, err := s.Receive(handshakeBytesMax)
	if err != nil {
		return handshakeReply{}, err
	}
	return decodeHandshakeReply(b)
}

// Each wrong handshake is refused with its reason. Other streams go on.
func TestAcceptorRefuses(t *testing.T) {
	f := newTCPFixture(t)
	r := hosttest.NewRecorder()
	var logged bytes.Buffer
	f.adjust = func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&logged, nil)) }
	n := f.startTCP(1, 1, r)
	p := dialRaw(t, f.address(1))
	good := p.open(handshakeOf(7, 5, 70))
	if g, err := answer(t, good); err != nil || g.Node != 1 || g.Cluster != testCluster || g.Incarnation != 1 {
		t.Fatalf("%+v, %v", g, err)
	}
	for what, c := range map[string]struct {
		handshake []byte
		want      Reason
	}{
		"cluster": {appendHandshakeRequest(nil, &handshakeRequest{Cluster: shard.ClusterID{9}, Node: 7, Incarnation: 5, Process: 70, Target: 1,
			Versions: testVersions}), WrongCluster},
		"target": {appendHandshakeRequest(nil, &handshakeRequest{Cluster: testCluster, Node: 7, Incarnation: 5, Process: 70, Target: 3,
			Versions: testVersions}), WrongNode},
		"own":  {handshakeOf(1, 1, 1), OwnNode},
		"copy": {handshakeOf(7, 5, 71), CopiedStore},
	} {
		for range 3 {
			s := p.open(c.handshake, messagesFrame("must not arrive"))
			_, err := answer(t, s)
			var refused *RefusedError
			if !errors.As(err, &refused) || refused.Reason != c.want || refused.Text == "" {
				t.Errorf("%s: %v", what, err)
			}
			if _, err := s.Receive(handshakeBytesMax); err != io.EOF {
				t.Errorf("%s: the stream goes on: %v", what, err)
			}
		}
	}
	if err := good.Send(messagesFrame("fine"), nil); err != nil {
		t.Fatal(err)
	}
	r.Await(t, "the good message", func() bool { return len(r.Received[7]) == 1 })
	r.Mu.Lock()
	if len(r.Received) != 1 || r.Received[7][0] != "fine" {
		t.Errorf("received %v", r.Received)
	}
	r.Mu.Unlock()
	if s := n.Stats(); s.Refused != 12 {
		t.Errorf("%d refused, want 12", s.Refused)
	}
	f.stop(1)
	// Two nodes (7 and 1) were refused, each at least three times. Each is logged once.
	if lines := strings.Count(logged.String(), "rejected a connection"); lines != 2 {
		t.Errorf("%d log lines:\n%s", lines, logged.String())
	}
}

// A refused node is told by a callback, and its leaders learn that their messages do not
// arrive.
func TestRefusedNodeLearns(t *testing.T) {
	f := newTCPFixture(t)
	r2 := hosttest.NewRecorder()
	f.startTCP(2, 1, r2)
	type refusal struct {
		by  shard.NodeID
		why Reason
	}
	refusals := make(chan refusal, 1000)
	f.adjust = func(c *Config) {
		c.Cluster = shard.ClusterID{66}
		c.OnRefused = func(by shard.NodeID, why *RefusedError) { refusals <- refusal{by, why.Reason} }
	}
	r1 := hosttest.NewRecorder()
	n := f.startTCP(1, 1, r1)
	hosttest.Send(n, 2, "foreign")
	select {
	case got := <-refusals:
		if got != (refusal{2, WrongCluster}) {
			t.Errorf("%+v", got)
		}
	case <-time.After(hosttest.Timeout):
		t.Fatal("the node was not told")
	}
	r1.Await(t, "the report", func() bool { return r1.Unreachable[2] == 1 })
	r2.Mu.Lock()
	if len(r2.Received) > 0 {
		t.Errorf("received %v", r2.Received)
	}
	r2.Mu.Unlock()
}

// With a stale address, no message is delivered to the wrong node.
func TestWrongNodeAtAddress(t *testing.T) {
	f := newTCPFixture(t)
	r3 := hosttest.NewRecorder()
	f.startTCP(3, 1, r3)
	f.mu.Lock()
	f.addresses[2] = f.addresses[3]
	f.mu.Unlock()
	r1 := hosttest.NewRecorder()
	n := f.startTCP(1, 1, r1)
	hosttest.Send(n, 2, "for node 2")
	r1.Await(t, "the report", func() bool { return r1.Unreachable[2] == 1 })
	r3.Mu.Lock()
	if len(r3.Received) > 0 {
		t.Errorf("node 3 received %v", r3.Received)
	}
	r3.Mu.Unlock()
	// With the right address it does not wait for the end of a long backoff.
	r2 := hosttest.NewRecorder()
	f.mu.Lock()
	delete(f.addresses, 2)
	f.mu.Unlock()
	f.startTCP(2, 1, r2)
	n.SetAddress(2, f.address(2))
	hosttest.Poll(t, "node 2 to be reachable", func() bool { return hosttest.Send(n, 2, "for node 2") })
	r2.Await(t, "the message", func() bool { return len(r2.Received[1]) > 0 })
}

func TestASilentConnectionEnds(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) { c.HandshakeTimeout = 50 * time.Millisecond }
	f.startTCP(1, 1, hosttest.NewRecorder())
	if _, err := dialRaw(t, f.address(1)).open().Receive(handshakeBytesMax); err == nil || errors.Is(err, errSilent) {
		t.Errorf("the node has not ended the connection: %v", err)
	}
}

// Malformed frames end their own stream only.
func TestMalformedStreamsEndAlone(t *testing.T) {
	f := newTCPFixture(t)
	r := hosttest.NewRecorder()
	f.startTCP(1, 1, r)
	p := dialRaw(t, f.address(1))
	good := p.open(handshakeOf(7, 1, 1))
	if _, err := answer(t, good); err != nil {
		t.Fatal(err)
	}
	for what, frames := range map[string][][]byte{
		"empty handshake":  {{}},
		"random handshake": {bytes.Repeat([]byte{0xa7}, 100)},
		"long handshake":   {append(handshakeOf(10, 1, 1), make([]byte, handshakeBytesMax)...)},
		"huge handshake":   {},
		"handshake reply": {appendHandshakeReply(nil, &handshakeReply{Cluster: testCluster, Node: 10,
			Versions: testVersions})},
		"empty frame":         {handshakeOf(10, 1, 1), {}},
		"second handshake":    {handshakeOf(11, 1, 1), handshakeOf(11, 1, 1)},
		"random frame":        {handshakeOf(12, 1, 1), bytes.Repeat([]byte{0xa7}, 100)},
		"snapshot as message": {handshakeOf(13, 1, 1), {frameSnapshotHeader}},
		"truncated messages":  {handshakeOf(14, 1, 1), messagesFrame("abc")[:6]},
		"oversize frame":      {handshakeOf(15, 1, 1)},
	} {
		s := p.open(frames...)
		if what == "huge handshake" || what == "oversize frame" { // the node refuses by the length alone
			_, _ = s.Write(binary.BigEndian.AppendUint32(nil, api.PeerFrameBytesMax+1))
		}
		var refused *RefusedError
		for {
			answer, err := s.Receive(handshakeBytesMax) // perhaps a handshake reply first
			if err != nil {
				break
			}
			_, err = decodeHandshakeReply(answer)
			errors.As(err, &refused)
		}
		if refused == nil || refused.Reason != Malformed {
			t.Errorf("%s: the node answered %v", what, refused)
		}
	}
	if err := good.Send(messagesFrame("fine"), nil); err != nil {
		t.Fatal(err)
	}
	r.Await(t, "the good message", func() bool { return len(r.Received[7]) == 1 })
}

// A new stream of the same process, or of a newer incarnation, replaces the older one.
// Frames of the older stream are not delivered any more.
func TestNewerStreamReplacesOlder(t *testing.T) {
	f := newTCPFixture(t)
	r := hosttest.NewRecorder()
	var seen []Peer
	var mu sync.Mutex
	f.adjust = func(c *Config) {
		c.OnPeer = func(p Peer) { mu.Lock(); seen = append(seen, p); mu.Unlock() }
	}
	f.startTCP(1, 1, r)
	p := dialRaw(t, f.address(1))
	var older *peerConn
	for i, h := range [][]byte{handshakeOf(7, 1, 10), handshakeOf(7, 1, 10), handshakeOf(7, 2, 20), handshakeOf(7, 9, 30)} {
		s := p.open(h)
		if _, err := answer(t, s); err != nil {
			t.Fatal(err)
		}
		if older != nil {
			if frame, err := older.Receive(handshakeBytesMax); err == nil {
				t.Errorf("step %d: the older connection goes on with %v", i, frame)
			}
			_ = older.Send(messagesFrame("from the past"), nil) // may fail
		}
		if err := s.Send(messagesFrame(fmt.Sprint(i)), nil); err != nil {
			t.Fatal(err)
		}
		r.Await(t, "the message", func() bool { return len(r.Received[7]) == i+1 })
		older = s
	}
	r.Mu.Lock()
	if got := strings.Join(r.Received[7], " "); got != "0 1 2 3" {
		t.Errorf("received %q", got)
	}
	r.Mu.Unlock()
	mu.Lock()
	if want := (Peer{Node: 7, Address: "elsewhere:1", Incarnation: 9}); len(seen) != 4 || seen[3] != want {
		t.Errorf("seen %+v", seen)
	}
	mu.Unlock()
}

// When a newer incarnation of a node connects, the connection to the older one ends.
func TestSupersede(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) { c.BackoffMin, c.BackoffMax = time.Hour, time.Hour }
	slow := &slowNode{read: make(chan struct{}), answer: true}
	serveSlow(t, f, slow)
	r := hosttest.NewRecorder()
	n := f.startTCP(1, 1, r)
	hosttest.Send(n, 2, "x")
	hosttest.Poll(t, "the connection", func() bool { return n.Stats().Connects == 1 })
	p := dialRaw(t, f.address(1))
	if _, err := answer(t, p.open(handshakeOf(2, 2, 99))); err != nil {
		t.Fatal(err)
	}
	r.Await(t, "the report", func() bool { return r.Unreachable[2] == 1 })
	// It reconnects at once, in spite of the backoff. The node that answers is the older
	// incarnation, and is rejected.
	hosttest.Poll(t, "the next attempt", func() bool { return n.Stats().ConnectsFailed == 1 })
	if s := n.Stats(); s.Connects != 1 || s.Disconnects != 1 {
		t.Errorf("stats %+v", s)
	}
}
