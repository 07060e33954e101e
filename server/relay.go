package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/rpc/listener"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// relaysMax bounds the connections that a node relays. Each takes a file descriptor beside the caller's
	// connection, and one chunk in each direction. While its target does not read, gRPC also buffers the
	// window of one stream, as it does for every call.
	relaysMax = 4096
	// relaysPerConnectionMax bounds those of one caller's connection, and so their windows to 128 MiB. A router opens a
	// connection for each relay. The command line asks all replicas of one shard at once.
	relaysPerConnectionMax = 16
	// relayDialTimeout is below the time that clients give a relayed connection, so that they learn the reason.
	relayDialTimeout = 1500 * time.Millisecond
)

// relayService connects callers with the nodes of this cluster whose addresses they cannot reach, for
// example from outside a load balancer.
//
// It copies bytes and reads none of them. The caller and the target make their own TLS handshake, so the
// target checks the caller's role, and this node lends it none. Forwarding the operations instead would
// need every target to trust a role that another node names, and a second path for every RPC.
type relayService struct {
	cluster shard.ClusterID
	self    shard.NodeID
	address func(shard.NodeID) string // "": the node is not known
	port    *listener.Port            // counts the connections to targets, too
	slots   chan struct{}             // has an element for each relayed connection
	stop    *stopSignals
	source  *certs.Source // of the port; nil: plaintext
	local   netip.Addr    // see dialer.From
	log     *slog.Logger

	mu       sync.Mutex
	byCaller map[*listener.Connection]int // relayed connections, by the caller's own
}

func (s *server) newRelayService() *relayService {
	return &relayService{cluster: s.identity.Cluster, self: s.identity.Node, address: s.node.Address, port: s.listener,
		slots: make(chan struct{}, relayLimit(s.connections.Max())), stop: s.signals, source: s.security.source,
		local: s.cfg.localAddr(), log: s.log}
}

// relayLimit returns how many connections a node may relay if it may have so many altogether.
func relayLimit(connections int) int { return min(connections/4, relaysMax) }

// Connect implements api.RelayServer.
func (r *relayService) Connect(target api.RelayTarget, s *api.RawStream) error {
	address, err := r.addressOf(s.Context(), target)
	if err != nil {
		return err
	}
	caller := listener.ConnectionOf(s.Context())
	defer r.count(caller, -1)
	if r.count(caller, 1) > relaysPerConnectionMax {
		return status.Errorf(codes.ResourceExhausted, "node %d relays at most %d connections for one caller's connection; open another one", r.self, relaysPerConnectionMax)
	}
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	default:
		return status.Errorf(codes.ResourceExhausted, "node %d relays %d connections, which is its limit; balance over more nodes, or let clients reach the nodes' own addresses", r.self, cap(r.slots))
	}
	conn, err := r.dial(s.Context(), target.Node, address)
	if cause := (*net.OpError)(nil); errors.As(err, &cause) {
		err = cause.Err // without the address, which the caller knows
	}
	if err != nil {
		return status.Errorf(codes.Unavailable, "node %d cannot reach node %d: %v", r.self, target.Node, err)
	}
	defer conn.Close()
	return (&relayedConn{caller: s, target: conn}).serve(r.stop)
}

// dial returns a connection to a target, which the port counts.
func (r *relayService) dial(ctx context.Context, target shard.NodeID, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, relayDialTimeout)
	defer cancel()
	connect := func() (net.Conn, error) {
		conn, err := dialer.From(r.local, r.log).Context(ctx, address)
		if err != nil {
			return nil, err
		}
		counted := r.port.Add(conn.(*net.TCPConn))
		counted.Admit()
		return counted, nil
	}
	if target == r.self { // its certificate need not name that address
		return connect()
	}
	return r.source.DialVouching(ctx, address, connect)
}

// count adds to the relays of a caller's connection, and returns their number.
func (r *relayService) count(caller *listener.Connection, delta int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byCaller == nil {
		r.byCaller = make(map[*listener.Connection]int)
	}
	if r.byCaller[caller] += delta; r.byCaller[caller] == 0 {
		delete(r.byCaller, caller)
	}
	return r.byCaller[caller]
}

// addressOf returns the address to dial for a target. For this node it is the one at which the call has
// arrived: the advertised one may be that of a gateway, which does not lead back in.
func (r *relayService) addressOf(ctx context.Context, target api.RelayTarget) (string, error) {
	if target.Cluster != r.cluster {
		return "", &shard.InvalidError{Field: "cluster", Reason: fmt.Sprintf("%v is not the cluster of this node, which is %v", target.Cluster, r.cluster)}
	}
	if p, ok := peer.FromContext(ctx); ok && target.Node == r.self {
		return p.LocalAddr.String(), nil
	}
	if address := r.address(target.Node); address != "" {
		return address, nil
	}
	return "", status.Errorf(codes.NotFound, "node %d knows no node %d", r.self, target.Node)
}

// relayedConn copies between a caller's stream and a connection to its target.
type relayedConn struct {
	caller  frameStream
	target  net.Conn
	sending sync.Mutex // of caller.Send
}

// serve returns when either side has ended. The goroutines end when the caller of serve has closed both.
func (c *relayedConn) serve(stop *stopSignals) error {
	if err := c.send([]byte{api.RelayConnected}); err != nil {
		return endOfStream(err)
	}
	ended := make(chan error, 2)
	go func() { ended <- c.copyToTarget() }()
	go func() { ended <- c.copyToCaller() }()
	for leave := stop.leave; ; leave = nil {
		select {
		case err := <-ended:
			return endOfStream(err)
		case <-leave:
			go func() { _ = c.send([]byte{api.RelayLeaving}) }() // it waits if the caller does not read
		case <-stop.cut:
			return shard.ErrUnavailable
		}
	}
}

func (c *relayedConn) send(frame []byte) error {
	c.sending.Lock()
	defer c.sending.Unlock()
	return c.caller.Send(frame, &framePool)
}

func (c *relayedConn) copyToTarget() error {
	for unreported := 0; ; {
		frame, err := c.caller.Receive(api.RelayFrameBytesMax)
		if err != nil {
			return err
		}
		if len(frame) == 0 || frame[0] != api.RelayData {
			return fmt.Errorf("%w: a relay takes frames of data only", shard.ErrMalformed)
		}
		if _, err := c.target.Write(frame[1:]); err != nil {
			return err
		}
		if unreported += len(frame) - 1; unreported >= api.RelayChunkBytes {
			unreported = 0
			if err := c.send([]byte{api.RelayProgress}); err != nil {
				return err
			}
		}
	}
}

func (c *relayedConn) copyToCaller() error {
	chunk := make([]byte, api.RelayChunkBytes)
	for {
		n, err := c.target.Read(chunk)
		if err != nil {
			return err
		}
		if err := c.send(append(append(framePool.Buffer(), api.RelayData), chunk[:n]...)); err != nil {
			return err
		}
	}
}
