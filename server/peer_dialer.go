package server

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/socket"
	"github.com/kiloraft/kiloraft/shard"
)

// peerDialer makes every connection from this node to another one: for raft messages, snapshots, the router and calls. Each
// takes the path that package links has chosen for its address, and ends when that changes. It implements links.Dialer.
type peerDialer struct {
	creds   credentials.TransportCredentials
	direct  *dialer.Dialer
	asker   *router.GRPCDialer
	cluster shard.ClusterID // set before the first call of Ask or Use

	mu    sync.Mutex
	paths map[string]*pathInUse // by address
}

// pathInUse is a path until another one replaces it.
type pathInUse struct {
	links.Path
	ctx    context.Context
	end    context.CancelFunc
	dialed atomic.Bool
}

func newPeerDialer(creds credentials.TransportCredentials, local netip.Addr, log *slog.Logger) *peerDialer {
	direct := dialer.From(local, log)
	asker := router.NewGRPCDialer(creds, grpc.WithStreamInterceptor(asNode), grpc.WithUnaryInterceptor(padQuestion),
		grpc.WithContextDialer(direct.Context))
	return &peerDialer{creds: creds, direct: direct, asker: asker, paths: make(map[string]*pathInUse)}
}

// padQuestion gives the request of Ask its size. The bytes are random, because a VPN may compress packets.
func padQuestion(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if q, ok := request.(*pb.InfoRequest); ok {
		q.Padding = make([]byte, links.QuestionBytes)
		_, _ = rand.Read(q.Padding) // it never fails
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

// close ends the calls of Ask.
func (d *peerDialer) close() { _ = d.asker.Close() }

// Ask implements links.Dialer.
func (d *peerDialer) Ask(p links.Path, timeout time.Duration, done func(answered bool)) {
	target := router.Relay{Endpoint: p.RelayAddress, Cluster: d.cluster, Node: p.Node, Address: p.Address}
	d.asker.InfoRelayed(target, timeout, func(info router.Info, err error) {
		done(err == nil && info.Cluster == d.cluster && info.Node == p.Node)
	})
}

// Use implements links.Dialer.
func (d *peerDialer) Use(p links.Path) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.paths[p.Address]; old != nil {
		old.end()
	}
	d.paths[p.Address] = newPathInUse(p)
}

// Dialed implements links.Dialer.
func (d *peerDialer) Dialed(address string) bool { return d.pathTo(address).dialed.Swap(false) }

func newPathInUse(p links.Path) *pathInUse {
	ctx, end := context.WithCancel(context.Background())
	return &pathInUse{Path: p, ctx: ctx, end: end}
}

func (d *peerDialer) pathTo(address string) *pathInUse {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.paths[address] == nil {
		d.paths[address] = newPathInUse(links.Path{Address: address})
	}
	return d.paths[address]
}

// option makes a gRPC client connect through d.
func (d *peerDialer) option() grpc.DialOption { return grpc.WithContextDialer(d.dial) }

// dialOptions returns all options of a gRPC client. New certificates apply to later handshakes of the same client.
func (d *peerDialer) dialOptions() []grpc.DialOption {
	return append(api.DialOptions(), d.option(), grpc.WithTransportCredentials(d.creds))
}

// dialMessages connects to the node at an address, for api.PeerProtocol. Only these connections have urgent messages, so
// the others keep their large buffers.
func (d *peerDialer) dialMessages(ctx context.Context, address string) (net.Conn, error) {
	raw, err := d.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	dialer.LimitUnsent(raw.(pathConn).Conn)
	conn, _, err := certs.ForProtocol(d.creds, api.PeerProtocol).ClientHandshake(ctx, address, raw)
	if err != nil {
		_ = raw.Close()
	}
	return conn, err
}

// dial connects to an address, and returns a pathConn. If the path changes meanwhile, it begins again on the new one.
func (d *peerDialer) dial(ctx context.Context, address string) (net.Conn, error) {
	for {
		path := d.pathTo(address)
		path.dialed.Store(true)
		conn, err := d.dialOn(ctx, path)
		if err == nil || path.ctx.Err() == nil || ctx.Err() != nil {
			return conn, err
		}
	}
}

// dialOn returns a connection that ends with the path. ctx bounds only the time until there is one.
func (d *peerDialer) dialOn(ctx context.Context, path *pathInUse) (net.Conn, error) {
	life, end := context.WithCancel(path.ctx)
	detach := context.AfterFunc(ctx, end)
	conn, err := d.connect(life, path.Path)
	detach()
	if err != nil {
		end()
		return nil, errors.Join(ctx.Err(), err)
	}
	context.AfterFunc(life, func() { _ = conn.Close() })
	return pathConn{socket.Raw(conn), end}, nil
}

// connect opens a connection. The one to its relay, if it has one, ends with life.
func (d *peerDialer) connect(life context.Context, p links.Path) (net.Conn, error) {
	if p.Relay == 0 {
		return d.direct.Context(life, p.Address)
	}
	// Tunnels share no connection, so that a snapshot delays no message.
	relay, err := grpc.NewClient("passthrough:///"+p.RelayAddress,
		append(api.DialOptions(), grpc.WithContextDialer(d.direct.Context), grpc.WithTransportCredentials(d.creds),
			grpc.WithStreamInterceptor(asNode))...)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(life, func() { _ = relay.Close() })
	return dialer.OpenTunnel(life, relay, api.RelayTarget{Cluster: d.cluster, Node: p.Node}, dialer.TunnelEvents{})
}

// pathConn is a connection that frees what its path holds for it when it is closed.
type pathConn struct {
	net.Conn
	release context.CancelFunc
}

// Close implements net.Conn.
func (c pathConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
