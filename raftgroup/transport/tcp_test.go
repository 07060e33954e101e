package transport

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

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
		if err := conn.Send(appendHandshakeReply(nil, &handshakeReply{Cluster: testCluster, Node: 2, Incarnation: 1,
			Versions: testVersions}), nil); err != nil {
			return err
		}
	}
	<-s.read
	for {
		f, err := conn.Receive(api.PeerFrameBytesMax)
		if err != nil {
			return err
		}
		if f[0] == frameFragment {
			continue // the last fragment stands for the frame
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

// A node without a known address is reached at the one that it advertises.
func TestLearnedAddress(t *testing.T) {
	f := newTCPFixture(t)
	r1, r2 := hosttest.NewRecorder(), hosttest.NewRecorder()
	f.adjust = func(c *Config) {
		if c.Node == 1 {
			c.Addresses = noAddress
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
	f.adjust = func(c *Config) { c.Addresses = noAddress }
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
	} {
		cfg := good
		spoil(&cfg)
		if _, err := NewTCP(cfg); err == nil {
			t.Errorf("%s: accepted", what)
		}
	}
}

func TestTransportNeedsAllItsDependencies(t *testing.T) {
	cfg := testConfig(1, 1)
	cfg.Running = nil
	defer func() {
		if got := recover(); got != "transport.Config.Running is required" {
			t.Errorf("the panic is %v", got)
		}
	}()
	_, _ = NewTCP(cfg)
}
