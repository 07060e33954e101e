package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

var testCluster = shard.ClusterID{1, 2, 3}

var errTest = errors.New("made up by the test")

// Fixture starts nodes that can reach one another.
type Fixture struct {
	// Start starts a process of a node.
	Start func(node shard.NodeID, incarnation uint64, r *hosttest.Recorder) raftgroup.Transport
	// Stop ends the node's process.
	Stop  func(node shard.NodeID)
	Stats func(node shard.NodeID) Stats
}

// RunSuite runs the tests that both transports must pass.
func RunSuite(t *testing.T, newFixture func(*testing.T) Fixture) {
	for test, run := range map[string]func(*testing.T, Fixture){
		"Messages":             suiteMessages,
		"Urgent":               suiteUrgent,
		"Traffic":              suiteTraffic,
		"UnknownNode":          suiteUnknownNode,
		"NodeComesBack":        suiteNodeComesBack,
		"MalformedFrame":       suiteMalformedFrame,
		"Snapshot":             suiteSnapshot,
		"SnapshotRefused":      suiteSnapshotRefused,
		"SnapshotBreaks":       suiteSnapshotBreaks,
		"SnapshotSourceFails":  suiteSnapshotSourceFails,
		"ManySnapshots":        suiteManySnapshots,
		"LargeSnapshots":       suiteLargeSnapshots,
		"ReceiverBusy":         suiteReceiverBusy,
		"ReceiverBusyThenLost": suiteReceiverBusyThenLost,
	} {
		t.Run(test, func(t *testing.T) { run(t, newFixture(t)) })
	}
}

func TestSuiteOverTCP(t *testing.T) {
	cputest.Long(t)
	RunSuite(t, func(t *testing.T) Fixture {
		f := newTCPFixture(t)
		return Fixture{Start: f.start, Stop: f.stop, Stats: f.stats}
	})
}

// tcpFixture runs nodes with connections over loopback.
type tcpFixture struct {
	t      testing.TB
	adjust func(*Config) // may be nil

	mu        sync.Mutex
	addresses map[shard.NodeID]string
	nodes     map[shard.NodeID]*tcpNode
}

type tcpNode struct {
	*TCP
	port *port
}

func newTCPFixture(t testing.TB) *tcpFixture {
	f := &tcpFixture{t: t, addresses: map[shard.NodeID]string{}, nodes: map[shard.NodeID]*tcpNode{}}
	t.Cleanup(func() {
		for node := range f.nodes {
			f.stop(node)
		}
	})
	return f
}

func (f *tcpFixture) address(node shard.NodeID) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.addresses[node]
}

// listen returns a listener for a node and fixes the node's address.
func (f *tcpFixture) listen(node shard.NodeID) net.Listener {
	address := f.address(node)
	if address == "" {
		address = porttest.Reserve(f.t)
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		f.t.Fatal(err)
	}
	f.mu.Lock()
	f.addresses[node] = l.Addr().String()
	f.mu.Unlock()
	return l
}

// testConfig returns the required fields. The node knows no address, and no earlier process of another one answers it.
func testConfig(node shard.NodeID, incarnation uint64) Config {
	return InsecureConfig(testCluster, node, incarnation, clusterversion.NewGate(testVersions))
}

func noAddress(shard.NodeID) string { return "" }

func (f *tcpFixture) config(node shard.NodeID, incarnation uint64) Config {
	cfg := testConfig(node, incarnation)
	cfg.Addresses = f.address
	cfg.BackoffMin, cfg.BackoffMax, cfg.SnapshotRetryDelay = time.Millisecond, 20*time.Millisecond, 5*time.Millisecond
	if f.adjust != nil {
		f.adjust(&cfg)
	}
	return cfg
}

func dialPlain(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func (f *tcpFixture) start(node shard.NodeID, incarnation uint64, r *hosttest.Recorder) raftgroup.Transport {
	return f.startTCP(node, incarnation, r).TCP
}

func (f *tcpFixture) startTCP(node shard.NodeID, incarnation uint64, r *hosttest.Recorder) *tcpNode {
	l := f.listen(node)
	cfg := f.config(node, incarnation)
	cfg.Address = l.Addr().String()
	tr, err := NewTCP(cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	n := &tcpNode{TCP: tr, port: servePort(f.t, l, tr.ServeConn, tr.RegisterWith)}
	if r != nil {
		tr.Start(r)
	}
	f.nodes[node] = n
	return n
}

func (f *tcpFixture) stop(node shard.NodeID) {
	n := f.nodes[node]
	delete(f.nodes, node)
	n.Close()
	n.port.close()
}

// port passes connections for messages to a function, and all others to a gRPC server, as the port
// of a node does.
type port struct {
	net.Listener
	t        testing.TB
	messages func(net.Conn)
	server   *grpc.Server
	running  sync.WaitGroup
	others   chan net.Conn
	closed   chan struct{}
}

func servePort(t testing.TB, l net.Listener, messages func(net.Conn), register func(grpc.ServiceRegistrar)) *port {
	p := &port{Listener: l, t: t, messages: messages, server: grpc.NewServer(api.ServerOptions()...), others: make(chan net.Conn), closed: make(chan struct{})}
	register(p.server)
	p.running.Go(func() {
		if err := p.server.Serve(p); err != nil && err != grpc.ErrServerStopped {
			t.Error(err)
		}
	})
	p.running.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				close(p.closed)
				return
			}
			p.running.Go(func() { p.sort(conn) })
		}
	})
	return p
}

// sort passes a connection on by its first byte: that of HTTP/2 is P, and that of a frame is at most
// the first byte of PeerFrameBytesMax.
func (p *port) sort(conn net.Conn) {
	first := &firstByte{Conn: conn}
	_ = conn.SetReadDeadline(time.Now().Add(time.Second))
	if _, err := io.ReadFull(conn, first.byte[:]); err != nil {
		_ = conn.Close()
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	if first.byte[0] != 'P' {
		p.messages(first)
		return
	}
	select {
	case p.others <- first:
	case <-p.closed:
		_ = conn.Close()
	}
}

// Accept implements net.Listener for gRPC.
func (p *port) Accept() (net.Conn, error) {
	select {
	case conn := <-p.others:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *port) close() {
	p.server.Stop()
	p.running.Wait()
}

// firstByte returns the byte that was read before.
type firstByte struct {
	net.Conn
	byte [1]byte
	done bool
}

func (c *firstByte) Read(b []byte) (int, error) {
	if !c.done && len(b) > 0 {
		c.done = true
		return copy(b, c.byte[:]), nil
	}
	return c.Conn.Read(b)
}

func (c *firstByte) CloseWrite() error { return c.Conn.(*net.TCPConn).CloseWrite() }

func (f *tcpFixture) stats(node shard.NodeID) Stats { return f.nodes[node].Stats() }

func suiteMessages(t *testing.T, f Fixture) {
	recorders := map[shard.NodeID]*hosttest.Recorder{1: hosttest.NewRecorder(), 2: hosttest.NewRecorder(), 3: hosttest.NewRecorder()}
	transports := map[shard.NodeID]raftgroup.Transport{}
	for node := shard.NodeID(1); node <= 3; node++ {
		transports[node] = f.Start(node, 1, recorders[node])
	}
	const count = 2000
	var senders sync.WaitGroup
	for from := shard.NodeID(1); from <= 3; from++ {
		for to := shard.NodeID(1); to <= 3; to++ {
			if from == to {
				continue
			}
			senders.Go(func() {
				for i := range count {
					if !transports[from].Send(to, 4+len(fmt.Sprint(i)), encodeOf(fmt.Sprint(i))) {
						t.Errorf("%d to %d: message %d was dropped", from, to, i)
					}
				}
			})
		}
	}
	senders.Wait()
	for node, r := range recorders {
		r.Await(t, "all messages", func() bool {
			total := 0
			for _, m := range r.Received {
				total += len(m)
			}
			return total == 2*count
		})
		r.Mu.Lock()
		for from, messages := range r.Received {
			for i, m := range messages {
				if m != fmt.Sprint(i) {
					t.Fatalf("%d got %q from %d as message %d", node, m, from, i)
				}
			}
		}
		if len(r.Unreachable) > 0 {
			t.Errorf("%d was told that nodes are unreachable: %v", node, r.Unreachable)
		}
		r.Mu.Unlock()
	}
	for node := range recorders {
		hosttest.Poll(t, "the counts", func() bool {
			s := f.Stats(node)
			return s.MessagesSent == 2*count && s.MessagesDropped == 0 && s.FramesSent <= s.MessagesSent && s.Connects == 2 && s.QueuedBytes == 0
		})
	}
}

// Urgent messages arrive, in order.
func suiteUrgent(t *testing.T, f Fixture) {
	r := hosttest.NewRecorder()
	tr := f.Start(1, 1, hosttest.NewRecorder())
	f.Start(2, 1, r)
	for i := range 100 {
		size, encode := hosttest.Message(fmt.Sprint(i))
		if !tr.SendUrgent(2, size, encode) {
			t.Fatalf("urgent message %d was dropped", i)
		}
	}
	r.Await(t, "the messages", func() bool { return len(r.Received[1]) == 100 })
	for i, m := range r.Received[1] {
		if m != fmt.Sprint(i) {
			t.Fatalf("message %d is %q", i, m)
		}
	}
	size, encode := hosttest.Message("x")
	if tr.SendUrgent(9, size, encode) {
		t.Error("an urgent message to an unknown node was accepted")
	}
}

// Traffic counts messages and snapshots for each node, and leaves urgent messages out.
func suiteTraffic(t *testing.T, f Fixture) {
	r := hosttest.NewRecorder()
	tr := f.Start(1, 1, hosttest.NewRecorder())
	f.Start(2, 1, r)
	trafficTo := tr.(interface {
		TrafficTo(shard.NodeID) linkprobe.Traffic
	}).TrafficTo
	size, encode := hosttest.Message(strings.Repeat("x", 1000))
	tr.SendUrgent(2, size, encode)
	tr.Send(2, size, encode)
	r.Await(t, "the messages", func() bool { return len(r.Received[1]) == 2 })
	chunks, _ := hosttest.ChunksOf(1, 5000)
	o := hosttest.NewOutcome()
	hosttest.SendSource(tr, 2, []byte("header"), &hosttest.Source{Chunks: chunks}, o.Done)
	if err := o.Wait(t); err != nil {
		t.Fatal(err)
	}
	if got := trafficTo(2); got.Queued/1000 != 1 || got.Dequeued != got.Queued || got.Snapshots/1000 != 5 {
		t.Errorf("after a message of 1,000 bytes and a snapshot of 5,000, the traffic is %+v", got)
	}
	if got := trafficTo(3); got != (linkprobe.Traffic{}) {
		t.Errorf("another node has the traffic %+v", got)
	}
}

func encodeOf(text string) func([]byte) []byte {
	_, encode := hosttest.Message(text)
	return encode
}

func suiteUnknownNode(t *testing.T, f Fixture) {
	tr := f.Start(1, 1, hosttest.NewRecorder())
	for _, to := range []shard.NodeID{0, 1, 9} {
		if hosttest.Send(tr, to, "x") {
			t.Errorf("a message to node %d was accepted", to)
		}
		o, src := hosttest.NewOutcome(), &hosttest.Source{Chunks: [][]byte{[]byte("x")}}
		hosttest.SendSource(tr, to, nil, src, o.Done)
		if err := o.Wait(t); !errors.Is(err, shard.ErrUnavailable) {
			t.Errorf("snapshot to node %d: %v", to, err)
		}
		if src.Opened != 0 {
			t.Errorf("the source was opened %d times", src.Opened)
		}
	}
	if s := f.Stats(1); s.MessagesDropped != 3 || s.SnapshotsFailed != 3 {
		t.Errorf("stats %+v", s)
	}
}

// A node that ends is reported once, and reached when it has started again. Messages from
// in between are lost.
func suiteNodeComesBack(t *testing.T, f Fixture) {
	r1, r2 := hosttest.NewRecorder(), hosttest.NewRecorder()
	tr := f.Start(1, 1, r1)
	f.Start(2, 1, r2)
	if !hosttest.Send(tr, 2, "before") {
		t.Fatal("dropped")
	}
	r2.Await(t, "the message", func() bool { return len(r2.Received[1]) == 1 })

	f.Stop(2)
	r1.Await(t, "the report", func() bool { return r1.Unreachable[2] == 1 })
	if hosttest.Send(tr, 2, "between") {
		t.Error("a message to a node that was just reported unreachable was accepted")
	}

	again := hosttest.NewRecorder()
	f.Start(2, 2, again)
	hosttest.Poll(t, "the node to be reachable again", func() bool { return hosttest.Send(tr, 2, "after") })
	again.Await(t, "a message", func() bool { return len(again.Received[1]) > 0 })
	again.Mu.Lock()
	if again.Received[1][0] != "after" {
		t.Errorf("the new process got %q", again.Received[1])
	}
	again.Mu.Unlock()
	r1.Mu.Lock()
	if r1.Unreachable[2] != 1 {
		t.Errorf("reported %d times within moments", r1.Unreachable[2])
	}
	r1.Mu.Unlock()
	if s := f.Stats(1); s.Connects != 2 || s.Disconnects != 1 {
		t.Errorf("stats %+v", s)
	}
}

// If the host refuses a frame, the sender finds the node unreachable. Later messages
// arrive.
func suiteMalformedFrame(t *testing.T, f Fixture) {
	r1, r2 := hosttest.NewRecorder(), hosttest.NewRecorder()
	r2.ReceiveErr = func(frame []byte) error {
		if bytes.Contains(frame, []byte("poison")) {
			return fmt.Errorf("%w: poison", shard.ErrMalformed)
		}
		return nil
	}
	tr := f.Start(1, 1, r1)
	f.Start(2, 1, r2)
	if !hosttest.Send(tr, 2, "poison") {
		t.Fatal("dropped")
	}
	r1.Await(t, "the report", func() bool { return r1.Unreachable[2] == 1 })
	hosttest.Poll(t, "the node to be reachable again", func() bool { return hosttest.Send(tr, 2, "good") })
	r2.Await(t, "a good message", func() bool { return len(r2.Received[1]) > 0 })
}

func suiteSnapshot(t *testing.T, f Fixture) {
	r := hosttest.NewRecorder()
	tr := f.Start(1, 1, hosttest.NewRecorder())
	f.Start(2, 1, r)
	for i, c := range []struct{ chunks, size int }{{0, 0}, {1, 0}, {1, 1}, {100, 10_000}, {3, SnapshotChunkBytesMax}} {
		chunks, all := hosttest.ChunksOf(c.chunks, c.size)
		o, src := hosttest.NewOutcome(), &hosttest.Source{Chunks: chunks}
		header := fmt.Sprintf("header %d", i)
		sent := []byte(header)
		hosttest.SendSource(tr, 2, sent, src, o.Done)
		if err := o.Wait(t); err != nil {
			t.Fatalf("%d chunks of %d bytes: %v", c.chunks, c.size, err)
		}
		r.Mu.Lock()
		s := r.Sinks[i]
		if s.Header != header || s.From != 1 || !bytes.Equal(s.Content.Bytes(), all) || s.Finished != 1 || len(s.Aborted) > 0 {
			t.Errorf("%d chunks of %d bytes: header %q from %d, %d bytes, finished %d, aborted %v", c.chunks, c.size, s.Header, s.From, s.Content.Len(), s.Finished, s.Aborted)
		}
		r.Mu.Unlock()
		o.Once(t)
		if src.Closed != 1 || string(sent) != header {
			t.Errorf("the source was closed %d times, the header became %q", src.Closed, sent)
		}
	}
	hosttest.Poll(t, "the counts", func() bool {
		return f.Stats(1).SnapshotsSent == 5 && f.Stats(2).SnapshotsReceived == 5 && f.Stats(1).QueuedSnapshots+f.Stats(1).SendingSnapshots == 0
	})
}

// The sender gets the receiver's error.
func suiteSnapshotRefused(t *testing.T, f Fixture) {
	for node, prepare := range map[shard.NodeID]func(*hosttest.Recorder){
		2: func(r *hosttest.Recorder) { r.RefuseSnapshot = shard.ErrBusy },
		3: func(r *hosttest.Recorder) { r.AddErr = shard.ErrBusy },
		4: func(r *hosttest.Recorder) { r.FinishErr = shard.ErrBusy },
	} {
		r := hosttest.NewRecorder()
		prepare(r)
		f.Start(node, 1, r)
	}
	tr := f.Start(1, 1, hosttest.NewRecorder())
	for node := shard.NodeID(2); node <= 4; node++ {
		chunks, _ := hosttest.ChunksOf(12, 1<<20) // more than any window holds
		o, src := hosttest.NewOutcome(), &hosttest.Source{Chunks: chunks}
		hosttest.SendSource(tr, node, []byte("header"), src, o.Done)
		if err := o.Wait(t); !errors.Is(err, shard.ErrBusy) {
			t.Errorf("node %d: %v", node, err)
		}
		o.Once(t)
		if src.Closed != 1 {
			t.Errorf("node %d: the source was closed %d times", node, src.Closed)
		}
	}
}

// If one end disappears in the middle, the other one ends its part once, with an error.
func suiteSnapshotBreaks(t *testing.T, f Fixture) {
	for round, victim := range []shard.NodeID{2, 1} {
		incarnation := uint64(round + 1)
		r := hosttest.NewRecorder()
		tr := f.Start(1, incarnation, hosttest.NewRecorder())
		f.Start(2, incarnation, r)
		chunks, _ := hosttest.ChunksOf(3, 100)
		o, src := hosttest.NewOutcome(), &hosttest.Source{Chunks: chunks, Hold: make(chan struct{})}
		hosttest.SendSource(tr, 2, []byte("header"), src, o.Done)
		r.Await(t, "the first chunk", func() bool { return len(r.Sinks) == 1 && r.Sinks[0].Content.Len() == 100 })
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			f.Stop(victim)
		}()
		// A transport that closes waits for the source. It sends nothing more.
		hosttest.Poll(t, "the end of the node", func() bool { return !hosttest.Send(tr, 2, "probe") })
		close(src.Hold)
		if err := o.Wait(t); !errors.Is(err, shard.ErrUnavailable) {
			t.Errorf("victim %d: the sender got %v", victim, err)
		}
		<-stopped
		r.Await(t, "the receiver's abort", func() bool { return len(r.Sinks[0].Aborted) == 1 })
		r.Mu.Lock()
		if r.Sinks[0].Finished > 0 {
			t.Error("a partial snapshot was finished")
		}
		r.Mu.Unlock()
		o.Once(t)
		if src.Closed != 1 {
			t.Errorf("the source was closed %d times", src.Closed)
		}
		f.Stop(3 - victim)
	}
	// For the fixture's own end.
	f.Start(1, 9, hosttest.NewRecorder())
	f.Start(2, 9, hosttest.NewRecorder())
}

func suiteSnapshotSourceFails(t *testing.T, f Fixture) {
	r := hosttest.NewRecorder()
	tr := f.Start(1, 1, hosttest.NewRecorder())
	f.Start(2, 1, r)
	big := make([]byte, SnapshotChunkBytesMax+1)
	for i, c := range []struct {
		header []byte
		src    *hosttest.Source
		want   error
	}{
		{[]byte("h"), &hosttest.Source{Chunks: [][]byte{[]byte("some")}, Err: errTest}, errTest},
		{[]byte("h"), &hosttest.Source{Chunks: [][]byte{big}}, nil},
		{big, &hosttest.Source{}, nil},
	} {
		o := hosttest.NewOutcome()
		hosttest.SendSource(tr, 2, c.header, c.src, o.Done)
		err := o.Wait(t)
		if err == nil || c.want != nil && !errors.Is(err, c.want) {
			t.Errorf("case %d: %v", i, err)
		}
		o.Once(t)
	}
	r.Await(t, "all sinks' end", func() bool {
		for _, s := range r.Sinks {
			if s.Finished > 0 {
				t.Fatal("a partial snapshot was finished")
			}
			if len(s.Aborted) == 0 {
				return false
			}
		}
		return true
	})
}

// Thousands of small snapshots to two nodes are sent a few at a time.
func suiteManySnapshots(t *testing.T, f Fixture) {
	tr := f.Start(1, 1, hosttest.NewRecorder())
	recorders := map[shard.NodeID]*hosttest.Recorder{2: hosttest.NewRecorder(), 3: hosttest.NewRecorder()}
	f.Start(2, 1, recorders[2])
	f.Start(3, 1, recorders[3])
	const each = 1000
	results := make(chan error, 2*each)
	for i := range each {
		for to := shard.NodeID(2); to <= 3; to++ {
			hosttest.SendSource(tr, to, []byte(fmt.Sprint(i)), &hosttest.Source{Chunks: [][]byte{make([]byte, 300)}}, func(err error) { results <- err })
		}
	}
	for range 2 * each {
		select {
		case err := <-results:
			if err != nil {
				t.Fatal(err)
			}
		case <-time.After(hosttest.Timeout):
			t.Fatal("not all snapshots ended")
		}
	}
	for node, r := range recorders {
		r.Mu.Lock()
		if len(r.Sinks) != each || r.OpenMax > 8 {
			t.Errorf("node %d took %d snapshots, %d at once", node, len(r.Sinks), r.OpenMax)
		}
		r.Mu.Unlock()
	}
}

// Two large snapshots are sent at a time, over all receivers.
func suiteLargeSnapshots(t *testing.T, f Fixture) {
	tr := f.Start(1, 1, hosttest.NewRecorder())
	recorders := map[shard.NodeID]*hosttest.Recorder{2: hosttest.NewRecorder(), 3: hosttest.NewRecorder(), 4: hosttest.NewRecorder()}
	for node, r := range recorders {
		f.Start(node, 1, r)
	}
	results := make(chan error, 100)
	var sources []*hosttest.Source
	const each = 20
	var at hosttest.Concurrency
	for range each {
		for to := shard.NodeID(2); to <= 4; to++ {
			chunks, _ := hosttest.ChunksOf(3, 100)
			src := &hosttest.Source{Chunks: chunks, Large: true, Concurrency: &at}
			sources = append(sources, src)
			hosttest.SendSource(tr, to, nil, src, func(err error) { results <- err })
		}
	}
	for range 3 * each {
		select {
		case err := <-results:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(hosttest.Timeout):
			t.Fatal("not all ended")
		}
	}
	if most := at.Most.Load(); most != 2 {
		t.Errorf("%d at once", most)
	}
	for _, src := range sources {
		if !src.ClosedAsOftenAsOpened() || src.Opened != 2 { // once for its size, once for sending
			t.Errorf("opened %d times, closed %d times", src.Opened, src.Closed)
		}
	}
	for node, r := range recorders {
		r.Mu.Lock()
		for _, s := range r.Sinks {
			if s.Large && s.Content.Len() != 300 {
				t.Errorf("node %d got %d bytes", node, s.Content.Len())
			}
		}
		r.Mu.Unlock()
	}
	hosttest.Poll(t, "the counts", func() bool { return f.Stats(1).SendingSnapshots+f.Stats(1).QueuedSnapshots == 0 })
}

// A large snapshot for a busy receiver keeps its place in the queue, however often it is
// postponed. Those for others pass.
func suiteReceiverBusy(t *testing.T, f Fixture) {
	tr := f.Start(1, 1, hosttest.NewRecorder())
	full, free := hosttest.NewRecorder(), hosttest.NewRecorder()
	full.RefuseLarge = true
	f.Start(2, 1, full)
	f.Start(3, 1, free)
	waiting := hosttest.NewOutcome()
	chunks, _ := hosttest.ChunksOf(12, 1<<20) // more than any window holds
	src := &hosttest.Source{Chunks: chunks, Large: true}
	hosttest.SendSource(tr, 2, nil, src, waiting.Done)
	for range 3 {
		hosttest.SendSource(tr, 2, nil, &hosttest.Source{Large: true}, func(error) {})
	}
	hosttest.Poll(t, "it to be postponed", func() bool { return f.Stats(1).SnapshotsPostponed >= 6 })
	o := hosttest.NewOutcome()
	hosttest.SendSource(tr, 3, nil, &hosttest.Source{Chunks: [][]byte{{1}}, Large: true}, o.Done)
	if err := o.Wait(t); err != nil {
		t.Errorf("one for another receiver: %v", err)
	}
	small := hosttest.NewOutcome()
	hosttest.SendSource(tr, 2, nil, &hosttest.Source{Chunks: [][]byte{{1}}}, small.Done)
	if err := small.Wait(t); err != nil {
		t.Errorf("a small one behind large ones: %v", err)
	}
	if s := f.Stats(1); s.SnapshotBytesSent > 100<<10 {
		t.Errorf("%d bytes were sent to a busy receiver", s.SnapshotBytesSent)
	}
	full.Mu.Lock()
	full.RefuseLarge = false
	full.Mu.Unlock()
	if err := waiting.Wait(t); err != nil {
		t.Error(err)
	}
	waiting.Once(t)
	hosttest.Poll(t, "all have ended", func() bool { return f.Stats(1).SnapshotsSent == 6 })
	if !src.ClosedAsOftenAsOpened() {
		t.Errorf("opened %d times, closed %d times", src.Opened, src.Closed)
	}
}

// Postponed snapshots fail when their receiver ends.
func suiteReceiverBusyThenLost(t *testing.T, f Fixture) {
	tr := f.Start(1, 1, hosttest.NewRecorder())
	r := hosttest.NewRecorder()
	r.RefuseLarge = true
	f.Start(2, 1, r)
	outcomes := make([]*hosttest.Outcome, 5)
	for i := range outcomes {
		outcomes[i] = hosttest.NewOutcome()
		hosttest.SendSource(tr, 2, nil, &hosttest.Source{Large: true}, outcomes[i].Done)
	}
	hosttest.Poll(t, "them to be postponed", func() bool { return f.Stats(1).SnapshotsPostponed >= 6 })
	f.Stop(2)
	for _, o := range outcomes {
		if err := o.Wait(t); !errors.Is(err, shard.ErrUnavailable) {
			t.Errorf("%v", err)
		}
		o.Once(t)
	}
	hosttest.Poll(t, "the counts", func() bool { return f.Stats(1).SendingSnapshots+f.Stats(1).QueuedSnapshots == 0 })
	f.Start(2, 2, hosttest.NewRecorder()) // for the fixture's own end
}
