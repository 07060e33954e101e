package routertest

import (
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Network connects routers on one Env with clusters. It implements router.Dialer.
type Network struct {
	Env     *Env
	Latency time.Duration // one way
	// Down addresses refuse connections. Silent ones accept connections and frames, and never
	// send anything.
	Down, Silent map[string]bool
	// Slow addresses are always sending a large frame.
	Slow map[string]bool
	// Distance is how much later the frames of an address arrive.
	Distance map[string]time.Duration
	// InfoDelay is how much later the answers to Info arrive.
	InfoDelay map[string]time.Duration
	// LosesAnswers are addresses whose nodes execute requests, and whose responses are lost.
	LosesAnswers map[string]bool
	// OnFrame, if not nil, is called for each frame that a client sends.
	OnFrame func(address string, frame []byte)
	// Malformed, if not nil, is sent in place of responses.
	Malformed []byte

	members map[string]member
	streams []*netStream
	stalled []*netStream
	// Numbers of Info calls and of opened streams.
	InfoRequests, StreamsOpened int
	// Errors of clients that broke the protocol: the test fails if there are any.
	Errors []error
}

type member struct {
	cluster *Cluster
	node    shard.NodeID
}

var (
	errRefused = errors.New("connection refused")
	errReset   = errors.New("connection reset")
	errTimeout = errors.New("timed out")
)

// NewNetwork returns a network with a latency of 200 µs.
func NewNetwork(e *Env, clusters ...*Cluster) *Network {
	n := &Network{Env: e, Latency: 200 * time.Microsecond, members: map[string]member{},
		Down: map[string]bool{}, Silent: map[string]bool{}, Slow: map[string]bool{}, LosesAnswers: map[string]bool{}}
	for _, c := range clusters {
		for i := range c.Nodes {
			n.Place(c, shard.NodeID(i+1), c.AddressOf(shard.NodeID(i+1)))
		}
	}
	return n
}

// Place puts a node at an address.
func (n *Network) Place(c *Cluster, node shard.NodeID, address string) {
	n.members[address] = member{c, node}
}

// Info implements router.Dialer.
func (n *Network) Info(address string, timeout time.Duration, done func(router.Info, error)) {
	n.InfoRequests++
	m, ok := n.members[address]
	switch {
	case !ok || n.Down[address]:
		n.Env.After(n.Latency, func() { done(router.Info{}, errRefused) })
	case n.Silent[address]:
		n.Env.After(timeout, func() { done(router.Info{}, errTimeout) })
	default:
		n.Env.After(2*n.Latency+n.InfoDelay[address], func() { done(m.cluster.Info(m.node), nil) })
	}
}

// Open implements router.Dialer.
func (n *Network) Open(address string, h router.StreamHandler) router.Stream {
	s := &netStream{net: n, address: address, handler: h}
	n.StreamsOpened++
	n.streams = append(n.streams, s)
	n.Env.After(2*n.Latency, s.connect)
	return s
}

// Break breaks every stream to an address. Frames that are on their way are lost.
func (n *Network) Break(address string) {
	for _, s := range slices.Clone(n.streams) {
		if s.address == address {
			s.end(errReset)
		}
	}
}

// SendNewestRevision makes the node at an address send the newest revision on all streams, as
// nodes do on idle ones.
func (n *Network) SendNewestRevision(address string) {
	n.sendUnasked(address, func(c *Cluster) []byte {
		c.mu.Lock()
		defer c.mu.Unlock()
		return shard.BeginResponses(nil, c.revision)
	})
}

// SendNotice makes the node at an address send a notice on all streams, with the nodes that it
// knows.
func (n *Network) SendNotice(address string, leaving bool, nodes map[shard.NodeID]string) {
	n.sendUnasked(address, func(*Cluster) []byte { return shard.AppendNotice(nil, &shard.Notice{Nodes: nodes, Leaving: leaving}) })
}

// SendUnreachable makes the node at an address tell all streams which nodes are unreachable.
func (n *Network) SendUnreachable(address string, nodes ...shard.NodeID) {
	notice := shard.Notice{Unreachable: append([]shard.NodeID{}, nodes...)}
	n.sendUnasked(address, func(*Cluster) []byte { return shard.AppendNotice(nil, &notice) })
}

// SendResponses makes the node at an address send one frame on all streams, as nodes do for watches.
func (n *Network) SendResponses(address string, responses ...shard.Response) {
	n.sendUnasked(address, func(*Cluster) []byte {
		frame := shard.BeginResponses(nil, 0)
		for i := range responses {
			frame = shard.AppendResponse(frame, &responses[i])
		}
		return frame
	})
}

func (n *Network) sendUnasked(address string, makeFrame func(*Cluster) []byte) {
	for _, s := range slices.Clone(n.streams) {
		if m, ok := s.member(); ok && s.address == address && s.server != nil && s.server.session != 0 {
			frame := makeFrame(m.cluster)
			n.Env.After(n.Latency, func() {
				if !s.ended {
					s.handler.Received(frame)
				}
			})
		}
	}
}

// Stall delays the frames that arrive at an address on the streams that are open now, until
// Release, even if the streams break meanwhile. Later streams are not affected.
func (n *Network) Stall(address string) {
	for _, s := range n.streams {
		if s.address == address && !s.stalled {
			s.stalled = true
			n.stalled = append(n.stalled, s)
		}
	}
}

// Release delivers all delayed frames.
func (n *Network) Release() {
	for _, s := range n.stalled {
		s.stalled = false
		frames := s.delayed
		s.delayed = nil
		for _, f := range frames {
			s.handle(f)
		}
	}
	n.stalled = nil
}

// Streams returns the number of open streams.
func (n *Network) Streams() int { return len(n.streams) }

// OpenAddresses returns the address of each open stream.
func (n *Network) OpenAddresses() (addresses []string) {
	for _, s := range n.streams {
		addresses = append(addresses, s.address)
	}
	return addresses
}

type netStream struct {
	net       *Network
	address   string
	handler   router.StreamHandler
	connected bool
	server    *Stream // the node's end; nil: not connected
	stalled   bool
	delayed   [][]byte // frames that arrived while it was stalled
	sending   bool
	fill      func([]byte) []byte
	ended     bool
}

func (s *netStream) member() (member, bool) {
	m, ok := s.net.members[s.address]
	return m, ok && !s.net.Down[s.address]
}

func (s *netStream) connect() {
	m, ok := s.member()
	switch {
	case s.ended || s.net.Silent[s.address]:
	case !ok:
		s.end(errRefused)
	default:
		s.connected, s.server = true, m.cluster.Open(m.node)
		s.send()
	}
}

// Ready implements router.Stream.
func (s *netStream) Ready(fill func([]byte) []byte) {
	if s.fill != nil {
		s.net.Errors = append(s.net.Errors, errors.New("two fills are pending"))
	}
	s.fill = fill
	if !s.sending {
		s.send()
	}
}

// send fills and sends a frame. The next one may be filled a quarter of the latency later.
func (s *netStream) send() {
	fill := s.fill
	if fill == nil || s.ended || !s.connected {
		return
	}
	s.fill = nil
	frame := fill(nil)
	if len(frame) == 0 {
		return
	}
	if s.net.OnFrame != nil {
		s.net.OnFrame(s.address, frame)
	}
	s.sending = true
	s.net.Env.After(s.net.Latency/4, func() { s.sending = false; s.send() })
	s.net.Env.After(s.net.Latency, func() { s.arrive(frame) })
}

func (s *netStream) arrive(frame []byte) {
	if s.stalled {
		s.delayed = append(s.delayed, frame)
		return
	}
	if !s.ended {
		s.handle(frame)
	}
}

// handle sends the answer of the node to a frame.
func (s *netStream) handle(frame []byte) {
	if _, ok := s.member(); !ok || s.net.Silent[s.address] {
		return
	}
	answer, err := s.server.Handle(frame)
	if err != nil {
		s.net.Errors = append(s.net.Errors, err)
		return
	}
	send := func() { deliver(s.handler, answer) }
	if !isHandshake(answer) {
		if s.net.LosesAnswers[s.address] {
			return
		}
		if s.net.Malformed != nil {
			answer = s.net.Malformed
		}
		send = func() { s.handler.Received(answer) }
	}
	s.net.Env.After(s.net.Latency+s.net.Distance[s.address], func() {
		if !s.ended {
			send()
		}
	})
}

// Bytes implements router.Stream.
func (s *netStream) Bytes() uint64 {
	if s.net.Slow[s.address] {
		return uint64(s.net.Env.Now())
	}
	return 0
}

// Close implements router.Stream.
func (s *netStream) Close() { s.end(errReset) }

func (s *netStream) end(err error) {
	if s.ended {
		return
	}
	s.ended = true
	i := slices.Index(s.net.streams, s)
	s.net.streams = slices.Delete(s.net.streams, i, i+1)
	s.net.Env.After(0, func() { s.handler.Closed(err) })
}
