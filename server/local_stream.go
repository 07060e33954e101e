package server

// The node's own router carries the calls of etcd's clients. Those for replicas of the same node take the frames and the code of a
// client stream, but no socket, TLS or gRPC.

import (
	"bytes"
	"context"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// nodeDialer is the router.Dialer of a node.
type nodeDialer struct {
	*router.GRPCDialer
	server  *server
	serving chan struct{} // closed when the server has its node

	mu      sync.Mutex      // orders new streams and close
	ctx     context.Context // ends with close
	end     context.CancelFunc
	streams sync.WaitGroup
}

func newNodeDialer(s *server, remote *router.GRPCDialer) *nodeDialer {
	d := &nodeDialer{GRPCDialer: remote, server: s, serving: make(chan struct{})}
	d.ctx, d.end = context.WithCancel(context.Background())
	return d
}

// Open implements router.Dialer.
func (d *nodeDialer) Open(address string, handler router.StreamHandler) router.Stream {
	d.mu.Lock()
	defer d.mu.Unlock()
	if address != d.server.advertise || d.ctx.Err() != nil {
		return d.GRPCDialer.Open(address, handler)
	}
	s := &localStream{handler: handler, fills: make(chan func([]byte) []byte, 1)}
	s.ctx, s.cancel = context.WithCancel(d.ctx)
	d.streams.Go(func() { s.finish(d.serve(s)) })
	return s
}

// Info implements router.Dialer. The node does not dial itself: its advertised address may be a forwarded port that
// works only from outside.
func (d *nodeDialer) Info(address string, timeout time.Duration, done func(router.Info, error)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if address != d.server.advertise || d.ctx.Err() != nil {
		d.GRPCDialer.Info(address, timeout, done)
		return
	}
	d.streams.Go(func() {
		ctx, cancel := context.WithTimeout(d.ctx, timeout)
		defer cancel()
		select {
		case <-d.serving:
			n := d.server.node
			info := router.Info{Cluster: n.Identity().Cluster, Node: n.Identity().Node, Nodes: n.Addresses()}
			info.Meta, info.MetaLeader, _ = n.Meta()
			info.Active = n.ClusterVersions().Active
			done(info, nil)
		case <-ctx.Done():
			done(router.Info{}, ctx.Err())
		}
	})
}

// serve returns why the stream has ended. The router is not asked to leave: etcd's clients may need this node's replicas until they
// have left themselves.
func (d *nodeDialer) serve(s *localStream) error {
	select {
	case <-d.serving:
	case <-s.ctx.Done():
		return io.EOF
	}
	select {
	case <-d.server.signals.cut:
		return shard.ErrUnavailable
	default:
	}
	if err := serveOperations(s, trustedNodeInfo(d.server.node), &stopSignals{cut: d.server.signals.cut}); err != nil {
		return err
	}
	return io.EOF
}

// close ends all streams, and returns after the last call of a handler.
func (d *nodeDialer) close() {
	d.mu.Lock()
	d.end()
	d.mu.Unlock()
	d.streams.Wait()
	_ = d.GRPCDialer.Close()
}

// localStream is both ends of a stream: a router.Stream and a frameStream.
type localStream struct {
	ctx    context.Context
	cancel context.CancelFunc
	fills  chan func([]byte) []byte
	bytes  atomic.Uint64

	mu       sync.RWMutex // read-locked for calls into the router, so that none follows Closed
	handler  router.StreamHandler
	accepted bool // belongs to the caller of Send
}

// Ready implements router.Stream.
func (s *localStream) Ready(fill func([]byte) []byte) { s.fills <- fill }

// Bytes implements router.Stream.
func (s *localStream) Bytes() uint64 { return s.bytes.Load() }

// Close implements router.Stream.
func (s *localStream) Close() { s.cancel() }

func (s *localStream) finish(cause error) {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.handler.Closed(cause)
}

// Receive implements frameStream.
func (s *localStream) Receive(int) (frame []byte, err error) {
	for len(frame) == 0 {
		select {
		case <-s.ctx.Done():
			return nil, io.EOF
		case fill := <-s.fills:
			runtime.Gosched() // callers that can run add their operations to this frame
			frame = s.fillFrame(fill)
		}
	}
	return frame, nil
}

func (s *localStream) fillFrame(fill func([]byte) []byte) []byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.ctx.Err() != nil {
		return nil
	}
	frame := fill(framePool.Buffer())
	defer framePool.Recycle(frame)
	return bytes.Clone(frame)
}

// Send implements frameStream.
func (s *localStream) Send(frame []byte, pool *api.FramePool) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.ctx.Err() != nil {
		return io.EOF
	}
	s.bytes.Add(uint64(len(frame)))
	if s.accepted {
		s.handler.Received(takeFrame(frame, pool))
		return nil
	}
	handshake, err := shard.DecodeServerHandshake(frame)
	if s.accepted = err == nil; s.accepted {
		s.handler.Accepted(handshake)
	}
	return err
}

// takeFrame returns a frame that its receiver may keep. A large one that fills its buffer is not copied: that buffer
// was made for it, usually for a page of a scan.
func takeFrame(frame []byte, pool *api.FramePool) []byte {
	if len(frame) >= frameBytesTarget && len(frame) >= cap(frame)/8*7 {
		return frame
	}
	defer pool.Recycle(frame)
	return bytes.Clone(frame)
}
