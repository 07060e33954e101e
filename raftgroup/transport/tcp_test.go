package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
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

// slowNode accepts connections for messages as node 2, and reads frames only after read is closed.
type slowNode struct {
	read   chan struct{} // closed to begin reading
	answer bool

	mu         sync.Mutex
	frames     [][]byte
	handshakes []handshakeRequest
	conns      []net.Conn
	running    sync.WaitGroup
}

// serve serves a connection. Its buffer is small, so that a large frame does not fit.
func (s *slowNode) serve(raw net.Conn) {
	_ = raw.(*firstByte).Conn.(*net.TCPConn).SetReadBuffer(64 << 10)
	s.mu.Lock()
	s.conns = append(s.conns, raw)
	s.mu.Unlock()
	s.running.Go(func() { _ = s.receive(newPeerConn(raw)) })
}

func (s *slowNode) receive(conn *peerConn) error {
	first, err := conn.Receive(handshakeBytesMax)
	if err != nil {
		return err
	}
	h, err := decodeHandshakeRequest(first)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.handshakes = append(s.handshakes, h)
	s.mu.Unlock()
	if s.answer {
		if err := conn.Send(appendHandshakeReply(nil, &handshakeReply{Cluster: testCluster, Node: 2, Incarnation: 1}), nil); err != nil {
			return err
		}
	}
	<-s.read
	for {
		f, err := conn.Receive(api.PeerFrameBytesMax)
		if err != nil {
			return err
		}
		s.mu.Lock()
		s.frames = append(s.frames, bytes.Clone(f))
		s.mu.Unlock()
	}
}

func (s *slowNode) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.frames)
}

// serveSlow starts a slowNode at the address that f has for node 2.
func serveSlow(t *testing.T, f *tcpFixture, s *slowNode) (stop func()) {
	p := servePort(t, f.listen(2), s.serve, func(grpc.ServiceRegistrar) {})
	stop = sync.OnceFunc(func() {
		p.close()
		s.mu.Lock()
		for _, conn := range s.conns {
			_ = conn.Close()
		}
		s.mu.Unlock()
		select {
		case <-s.read:
		default:
			close(s.read)
		}
		s.running.Wait()
	})
	t.Cleanup(stop)
	return stop
}

// stall sends a frame of 20 MiB to node 2, which does not read it. Whatever is sent afterwards
// waits.
func stall(t *testing.T, n *tcpNode) {
	huge := 20 << 20
	if !n.Send(2, huge, func(b []byte) []byte { return append(b, make([]byte, huge)...) }) {
		t.Fatal("the message was dropped")
	}
	hosttest.Poll(t, "the frame to be taken", func() bool { return n.Stats().QueuedBytes == 0 })
}

// Messages that are sent while a frame is on its way share the next frame.
func TestPacking(t *testing.T) {
	f := newTCPFixture(t)
	slow := &slowNode{read: make(chan struct{}), answer: true}
	serveSlow(t, f, slow)
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	stall(t, n)
	const count = 1000
	for i := range count {
		if !hosttest.Send(n, 2, fmt.Sprint(i)) {
			t.Fatal("dropped")
		}
	}
	close(slow.read)
	hosttest.Poll(t, "the frames", func() bool { return slow.count() == 2 })
	slow.mu.Lock()
	defer slow.mu.Unlock()
	r := hosttest.NewRecorder()
	if err := r.Receive(1, slow.frames[1][1:]); err != nil || len(r.Received[1]) != count {
		t.Errorf("the second frame has %d messages, want %d; %v", len(r.Received[1]), count, err)
	}
	if h := slow.handshakes[0]; h.Cluster != testCluster || h.Node != 1 || h.Incarnation != 1 || h.Target != 2 || h.Address != f.address(1) {
		t.Errorf("handshake %+v", h)
	}
}

// A node that does not read costs a bounded amount of memory. Further messages are refused.
// When the connection breaks, waiting messages are counted as dropped.
func TestQueueBound(t *testing.T) {
	f := newTCPFixture(t)
	const bound = 24 << 20
	f.adjust = func(c *Config) { c.QueueBytesMax = bound; c.BackoffMin, c.BackoffMax = time.Hour, time.Hour }
	slow := &slowNode{read: make(chan struct{}), answer: true}
	stop := serveSlow(t, f, slow)
	r := hosttest.NewRecorder()
	n := f.startTCP(1, 1, r)
	stall(t, n)
	chunk := strings.Repeat("x", 100_000)
	accepted := 0
	for hosttest.Send(n, 2, chunk) {
		accepted++
		if q := n.Stats().QueuedBytes; q > bound {
			t.Fatalf("%d bytes wait, the bound is %d", q, bound)
		}
	}
	if want := bound / 100_004; accepted > want || accepted < want-5 {
		t.Errorf("%d messages were accepted, about %d fit", accepted, want)
	}
	if !hosttest.Send(n, 2, "small") {
		t.Error("a message that fits was refused")
	}
	if s := n.Stats(); s.MessagesDropped != 1 {
		t.Errorf("%d messages were dropped, want 1", s.MessagesDropped)
	}
	stop()
	r.Await(t, "the report", func() bool { return r.Unreachable[2] == 1 })
	if s := n.Stats(); s.MessagesDropped != uint64(accepted)+3 || s.QueuedBytes != 0 {
		// One refused, all accepted ones, the small one, and the one that was stuck.
		t.Errorf("accepted %d, stats %+v", accepted, s)
	}
	if hosttest.Send(n, 2, "late") {
		t.Error("a message to a lost node was accepted")
	}
}

// A message that is larger than any frame is refused.
func TestTooLarge(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) { c.QueueBytesMax = 1 << 30 }
	f.startTCP(2, 1, hosttest.NewRecorder())
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	if n.Send(2, api.PeerFrameBytesMax, func(b []byte) []byte { t.Error("encoded"); return b }) {
		t.Error("a message larger than any frame was accepted")
	}
}

// PeerUnreachable is called once per transition, and then at intervals.
func TestUnreachableReports(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) { c.UnreachableInterval = time.Hour }
	r := hosttest.NewRecorder()
	n := f.startTCP(1, 1, r)
	f.listen(2).Close()
	hosttest.Poll(t, "several attempts", func() bool {
		hosttest.Send(n, 2, "x")
		return n.Stats().ConnectsFailed >= 5
	})
	r.Mu.Lock()
	if r.Unreachable[2] != 1 {
		t.Errorf("%d attempts made %d reports", n.Stats().ConnectsFailed, r.Unreachable[2])
	}
	r.Mu.Unlock()
	f.stop(1)

	f.adjust = func(c *Config) { c.UnreachableInterval = time.Nanosecond }
	again := f.startTCP(1, 2, r)
	hosttest.Poll(t, "repeated reports", func() bool {
		hosttest.Send(again, 2, "x")
		r.Mu.Lock()
		defer r.Mu.Unlock()
		return r.Unreachable[2] >= 4
	})
}

// A node that never answers the handshake is given up after the timeout.
func TestNoHandshakeReply(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) {
		c.HandshakeTimeout = 50 * time.Millisecond
		c.BackoffMin, c.BackoffMax = time.Hour, time.Hour
	}
	serveSlow(t, f, &slowNode{read: make(chan struct{})})
	r := hosttest.NewRecorder()
	n := f.startTCP(1, 1, r)
	if !hosttest.Send(n, 2, "x") {
		t.Fatal("dropped while connecting")
	}
	o := hosttest.NewOutcome()
	hosttest.SendSource(n, 2, nil, &hosttest.Source{}, o.Done)
	if err := o.Wait(t); !errors.Is(err, shard.ErrUnavailable) || !errors.Is(err, errNoAnswer) {
		t.Errorf("the waiting snapshot got %v", err)
	}
	r.Await(t, "the report", func() bool { return r.Unreachable[2] == 1 })
	if s := n.Stats(); s.MessagesDropped != 1 || s.ConnectsFailed != 1 {
		t.Errorf("stats %+v", s)
	}
	// While the node is unreachable nothing waits for it, not even for the next attempt.
	late := hosttest.NewOutcome()
	hosttest.SendSource(n, 2, nil, &hosttest.Source{}, late.Done)
	if err := late.Wait(t); !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("a snapshot to a node that is down got %v", err)
	}
	o.Once(t)
}

// A snapshot that failed with its connection is not sent when the node comes back.
func TestLostSnapshotsStayLost(t *testing.T) {
	f := newTCPFixture(t)
	f.listen(2).Close()
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	o, src := hosttest.NewOutcome(), &hosttest.Source{Chunks: [][]byte{{1}}}
	hosttest.SendSource(n, 2, []byte("first"), src, o.Done)
	if err := o.Wait(t); !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("a snapshot to a node that is away got %v", err)
	}
	r := hosttest.NewRecorder()
	f.startTCP(2, 1, r)
	hosttest.Poll(t, "node 2 to be reachable", func() bool { return hosttest.Send(n, 2, "x") })
	again := hosttest.NewOutcome()
	hosttest.SendSource(n, 2, []byte("second"), &hosttest.Source{}, again.Done)
	if err := again.Wait(t); err != nil {
		t.Fatal(err)
	}
	r.Mu.Lock()
	if len(r.Sinks) != 1 || r.Sinks[0].Header != "second" {
		t.Errorf("%d snapshots arrived", len(r.Sinks))
	}
	r.Mu.Unlock()
	o.Once(t)
}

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
	return appendHandshakeRequest(nil, &handshakeRequest{Cluster: testCluster, Node: node, Incarnation: incarnation, Process: process, Target: 1, Address: "elsewhere:1"})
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
		"cluster": {appendHandshakeRequest(nil, &handshakeRequest{Cluster: shard.ClusterID{9}, Node: 7, Incarnation: 5, Process: 70, Target: 1}), WrongCluster},
		"target":  {appendHandshakeRequest(nil, &handshakeRequest{Cluster: testCluster, Node: 7, Incarnation: 5, Process: 70, Target: 3}), WrongNode},
		"own":     {handshakeOf(1, 1, 1), OwnNode},
		"copy":    {handshakeOf(7, 5, 71), CopiedStore},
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
		"empty handshake":     {{}},
		"random handshake":    {bytes.Repeat([]byte{0xa7}, 100)},
		"long handshake":      {append(handshakeOf(10, 1, 1), make([]byte, handshakeBytesMax)...)},
		"huge handshake":      {},
		"handshake reply":     {appendHandshakeReply(nil, &handshakeReply{Cluster: testCluster, Node: 10})},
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

// A node without a known address is reached at the one that it advertises.
func TestLearnedAddress(t *testing.T) {
	f := newTCPFixture(t)
	r1, r2 := hosttest.NewRecorder(), hosttest.NewRecorder()
	f.adjust = func(c *Config) {
		if c.Node == 1 {
			c.Addresses = nil
		}
	}
	n1 := f.startTCP(1, 1, r1)
	n2 := f.startTCP(2, 1, r2)
	if hosttest.Send(n1, 2, "x") {
		t.Error("a message to an unknown node was accepted")
	}
	hosttest.Send(n2, 1, "hello")
	r1.Await(t, "the message", func() bool { return len(r1.Received[2]) == 1 })
	if !hosttest.Send(n1, 2, "back") {
		t.Error("the address was not learned")
	}
	r2.Await(t, "the answer", func() bool { return len(r2.Received[1]) == 1 })
}

// Nothing is sent to a removed node, and its goroutine ends.
func TestRemovedNode(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) { c.Addresses = nil }
	r := hosttest.NewRecorder()
	f.startTCP(2, 1, r)
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	n.SetAddress(2, f.address(2))
	hosttest.Send(n, 2, "x")
	r.Await(t, "the message", func() bool { return len(r.Received[1]) == 1 })
	p := (*n.peers.Load())[2]
	n.SetAddress(2, "")
	if hosttest.Send(n, 2, "x") || len(*n.peers.Load()) != 0 {
		t.Error("the node is still known")
	}
	if p.send(1, nil, false) || p.enqueueSnapshot(&snapshotTask{}) == nil {
		t.Error("a forgotten peer takes work")
	}
	n.SetAddress(2, f.address(2))
	hosttest.Poll(t, "node 2 to be reachable again", func() bool { return hosttest.Send(n, 2, "y") })
	r.Await(t, "the message", func() bool { return len(r.Received[1]) == 2 })
}

// Nothing is sent or received before Start. Nodes that try get through afterwards.
func TestNotStarted(t *testing.T) {
	f := newTCPFixture(t)
	n1 := f.startTCP(1, 1, nil)
	n2 := f.startTCP(2, 1, hosttest.NewRecorder())
	if hosttest.Send(n1, 2, "x") {
		t.Error("sent before Start")
	}
	hosttest.Send(n2, 1, "early")
	hosttest.Poll(t, "the refusal", func() bool { return n1.Stats().Refused > 0 })
	r := hosttest.NewRecorder()
	n1.Start(r)
	hosttest.Poll(t, "a message", func() bool {
		hosttest.Send(n2, 1, "now")
		r.Mu.Lock()
		defer r.Mu.Unlock()
		return len(r.Received[2]) > 0
	})
}

// After Close nothing is accepted, no callback is called, and waiting snapshots have
// failed.
func TestClose(t *testing.T) {
	f := newTCPFixture(t)
	r := hosttest.NewRecorder()
	r.Hold = make(chan struct{})
	defer close(r.Hold)
	f.startTCP(2, 1, r)
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	const count = 20
	results := make(chan error, count)
	for range count {
		hosttest.SendSource(n, 2, nil, &hosttest.Source{Chunks: [][]byte{{1}}}, func(err error) { results <- err })
	}
	r.Await(t, "the first snapshots", func() bool { return r.Open == 8 })
	full := hosttest.NewRecorder()
	full.RefuseLarge = true
	f.startTCP(3, 1, full)
	large := make(chan error, count)
	for range count {
		hosttest.SendSource(n, 3, nil, &hosttest.Source{Large: true}, func(err error) { large <- err })
	}
	hosttest.Poll(t, "large ones to be postponed", func() bool { return n.Stats().SnapshotsPostponed > 2 })
	n.Close()
	if len(large) != count {
		t.Errorf("%d of %d large snapshots ended before Close returned", len(large), count)
	}
	if len(results) != count {
		t.Errorf("%d of %d snapshots ended before Close returned", len(results), count)
	}
	for range count {
		if err := <-results; !errors.Is(err, shard.ErrUnavailable) {
			t.Errorf("%v", err)
		}
	}
	if hosttest.Send(n, 2, "x") {
		t.Error("a closed transport takes messages")
	}
	o, src := hosttest.NewOutcome(), &hosttest.Source{}
	hosttest.SendSource(n, 2, nil, src, o.Done)
	if err := o.Wait(t); !errors.Is(err, shard.ErrUnavailable) || src.Opened != 0 {
		t.Errorf("%v, opened %d", err, src.Opened)
	}
	n.Close()
	if _, err := answer(t, dialRaw(t, f.address(1)).open(handshakeOf(7, 1, 1))); err == nil {
		t.Error("a closed transport answered a handshake")
	}
}

func TestConfigRefused(t *testing.T) {
	good := newTCPFixture(t).config(1, 1)
	for what, spoil := range map[string]func(*Config){
		"cluster":     func(c *Config) { c.Cluster = shard.ClusterID{} },
		"node":        func(c *Config) { c.Node = 0 },
		"address":     func(c *Config) { c.Address = strings.Repeat("x", addressBytesMax+1) },
		"credentials": func(c *Config) { c.DialOptions = nil },
		"dial":        func(c *Config) { c.Dial = nil },
	} {
		cfg := good
		spoil(&cfg)
		if _, err := NewTCP(cfg); err == nil {
			t.Errorf("%s: accepted", what)
		}
	}
}

// The memory for what was logged is bounded.
func TestLimitedLog(t *testing.T) {
	l := newLimitedLog(slog.New(slog.DiscardHandler))
	for i := range 3 * logKeysLimit {
		l.once(slog.LevelInfo, shard.NodeID(i), "x", errTest)
		if len(l.last) > logKeysLimit {
			t.Fatalf("%d keys", len(l.last))
		}
	}
}
