package router

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/network/dnscache"
	"github.com/kiloraft/kiloraft/shard"
)

// GRPCDialer is the Dialer of real clients and nodes: one gRPC connection with one raw stream per
// node. It is a RelayDialer, and safe for concurrent use.
type GRPCDialer struct {
	creds   credentials.TransportCredentials
	options []grpc.DialOption
	pool    api.FramePool

	ctx     context.Context // ends with Close
	end     context.CancelFunc
	mu      sync.Mutex // guards closed against running.Add
	closed  bool
	running sync.WaitGroup
}

// NewGRPCDialer returns a dialer, which the caller closes. With nil credentials connections are in
// plaintext, and only to loopback addresses. Options are added to those that raw streams need
// (api.DialOptions).
func NewGRPCDialer(creds credentials.TransportCredentials, options ...grpc.DialOption) *GRPCDialer {
	if creds == nil {
		creds = certs.Plaintext()
	}
	d := &GRPCDialer{creds: creds, options: append(dialer.Options(), options...)}
	d.ctx, d.end = context.WithCancel(context.Background())
	return d
}

// Close ends every stream and call. It returns after the last call of a handler, when no goroutine
// of the dialer is left. Later calls fail.
func (d *GRPCDialer) Close() error {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.end()
	d.running.Wait()
	return nil
}

// start runs f on a goroutine. It reports false if the dialer is closed.
func (d *GRPCDialer) start(f func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	d.running.Go(f)
	return true
}

// dial returns a connection. If it is denied, watched knows why. The address is resolved when it
// is dialled, and not by gRPC's own resolver, which would go on asking.
func (d *GRPCDialer) dial(address string, watched certs.MonitoredCredentials, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+address, slices.Concat(d.options, options, []grpc.DialOption{grpc.WithTransportCredentials(watched)})...)
}

// withConn calls use with a connection to a node, and closes it. Without an endpoint the connection is direct.
func (d *GRPCDialer) withConn(ctx context.Context, relay Relay, watched certs.MonitoredCredentials, events dialer.TunnelEvents, use func(*grpc.ClientConn) error) error {
	var options []grpc.DialOption
	if relay.Endpoint != "" {
		watchedEndpoint := certs.Monitor(d.creds)
		endpoint, err := d.dial(relay.Endpoint, watchedEndpoint)
		if err != nil {
			return err
		}
		defer endpoint.Close()
		tunnel, err := dialer.OpenTunnel(ctx, endpoint, api.RelayTarget{Cluster: relay.Cluster, Node: relay.Node}, events)
		if err != nil {
			return watchedEndpoint.Reason(err)
		}
		defer tunnel.Close()
		options = append(options, tunnel.DialOption())
	}
	conn, err := d.dial(relay.Address, watched, options...)
	if err != nil {
		return err
	}
	defer conn.Close()
	return watched.Reason(use(conn))
}

func (*GRPCDialer) prefetch(address string) { dnscache.Prefetch(address) }

// confirmTimeout is how long a new client waits for DNS before it accepts an earlier client's answer. It leaves one
// second of the default timeout of client.Open.
const confirmTimeout = 4 * time.Second

func (d *GRPCDialer) firstInfo(address string, timeout time.Duration, done func(Info, error)) {
	if !d.start(func() {
		ctx, cancel := context.WithTimeout(d.ctx, confirmTimeout)
		defer cancel()
		if err := dnscache.Confirm(ctx, address); err != nil {
			done(Info{}, err)
			return
		}
		done(d.info(Relay{Address: address}, timeout))
	}) {
		done(Info{}, ErrClosed)
	}
}

// Info implements Dialer.
func (d *GRPCDialer) Info(address string, timeout time.Duration, done func(Info, error)) {
	d.InfoRelayed(Relay{Address: address}, timeout, done)
}

// InfoRelayed implements RelayDialer.
func (d *GRPCDialer) InfoRelayed(relay Relay, timeout time.Duration, done func(Info, error)) {
	if !d.start(func() { done(d.info(relay, timeout)) }) {
		done(Info{}, ErrClosed)
	}
}

func (d *GRPCDialer) info(relay Relay, timeout time.Duration) (Info, error) {
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	var m *kiloraftpb.InfoResponse
	err := d.withConn(ctx, relay, certs.Monitor(d.creds), dialer.TunnelEvents{}, func(conn *grpc.ClientConn) (err error) {
		m, err = kiloraftpb.NewClusterClient(conn).Info(ctx, &kiloraftpb.InfoRequest{})
		return api.Error(err)
	})
	if relay.Endpoint != "" && errors.Is(err, context.DeadlineExceeded) {
		err = errNoAnswer // gRPC's words are about the tunnel
	}
	if err != nil {
		return Info{}, err
	}
	if err := api.CheckNodeVersion(m); err != nil {
		return Info{}, err
	}
	if u := m.Uninitialized; u != nil {
		return Info{}, &shard.NoClusterError{WaitsFor: u.WaitsFor}
	}
	if m.Meta == nil {
		return Info{}, &shard.NotReadyError{Reason: "the node has not started yet; its log says what it waits for"}
	}
	info := Info{Node: shard.NodeID(m.NodeId), MetaLeader: shard.NodeID(m.MetaLeaderNode), Nodes: map[shard.NodeID]string{}}
	info.Active = clusterversion.Version(m.ActiveClusterVersion)
	if info.Cluster, err = api.ToClusterID(m.ClusterId); err != nil {
		return Info{}, err
	}
	if info.Meta, err = api.ToDescriptor(m.Meta); err != nil {
		return Info{}, err
	}
	for _, n := range m.Nodes {
		info.Nodes[shard.NodeID(n.NodeId)] = n.Address
	}
	return info, nil
}

// Open implements Dialer.
func (d *GRPCDialer) Open(address string, h StreamHandler) Stream {
	return d.OpenRelayed(Relay{Address: address}, h, nil)
}

// OpenRelayed implements RelayDialer.
func (d *GRPCDialer) OpenRelayed(relay Relay, h StreamHandler, leaving func()) Stream {
	s := &grpcStream{dialer: d, handler: h, watched: certs.Monitor(d.creds), fills: make(chan func([]byte) []byte, 1)}
	s.ctx, s.cancel = context.WithCancel(d.ctx)
	if !d.start(func() {
		events := dialer.TunnelEvents{Progress: func() { s.progress.Add(1) }, Leaving: leaving}
		err := d.withConn(s.ctx, relay, s.watched, events, s.receive)
		s.cancel()
		h.Closed(err)
	}) {
		s.cancel()
		h.Closed(ErrClosed)
	}
	return s
}

// grpcStream is one stream. One goroutine connects and receives, another one sends.
type grpcStream struct {
	dialer   *GRPCDialer
	handler  StreamHandler
	watched  certs.MonitoredCredentials
	ctx      context.Context
	cancel   context.CancelFunc
	fills    chan func([]byte) []byte
	progress atomic.Uint64 // frames of api.RelayProgress, of one byte each
}

// Ready implements Stream.
func (s *grpcStream) Ready(fill func([]byte) []byte) {
	select {
	case s.fills <- fill:
	default:
		panic("a second fill is offered while one is pending")
	}
}

// Bytes implements Stream.
func (s *grpcStream) Bytes() uint64 { return s.watched.Bytes() + s.progress.Load() }

// Close implements Stream.
func (s *grpcStream) Close() { s.cancel() }

// receive opens a stream on conn and receives until it ends.
func (s *grpcStream) receive(conn *grpc.ClientConn) error {
	raw, err := api.OpenOperations(s.ctx, conn)
	if err != nil {
		return err
	}
	var sender sync.WaitGroup
	sender.Go(func() { s.send(raw) })
	defer sender.Wait()
	defer s.cancel()
	// The client speaks first; the server answers its handshake.
	frame, err := raw.Receive(shard.FrameBytesMax)
	if err != nil {
		return err
	}
	handshake, err := shard.DecodeServerHandshake(frame)
	if err != nil {
		return err
	}
	s.handler.Accepted(handshake)
	for {
		frame, err := raw.Receive(shard.FrameBytesMax)
		if err != nil {
			return err
		}
		s.handler.Received(frame)
	}
}

// send fills and sends frames, one after the other. After an error the receiving goroutine gets
// the reason.
func (s *grpcStream) send(raw *api.RawStream) {
	for {
		select {
		case <-s.ctx.Done():
			return
		case fill := <-s.fills:
			// Let callers that can run add their operations to this frame first. With many
			// callers that is 40 operations a frame instead of 1 or 2, for less than a
			// microsecond.
			runtime.Gosched()
			frame := fill(s.dialer.pool.Buffer())
			if len(frame) == 0 {
				s.dialer.pool.Recycle(frame)
				continue
			}
			if raw.Send(frame, &s.dialer.pool) != nil {
				return
			}
		}
	}
}
