package server

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// unreadBytesMax bounds the answers that a client has not read yet. A client that does not read
// is disconnected.
const unreadBytesMax = 64 << 20

// watchPauseBytes of unread answers stop the events of the client's watches, until half of them are read.
const watchPauseBytes = 4 << 20

// frameBytesTarget is the size at which a response frame is complete. A single response may be
// larger. In larger frames clients would have to copy the rows of scans (router.detach).
const frameBytesTarget = 64 << 10

// framePool recycles the buffers of response frames after gRPC has written them.
var framePool api.FramePool

// frameStream is a bidirectional stream of frames; see api.RawStream. Send takes ownership of the
// frame and recycles it into pool.
type frameStream interface {
	Send(frame []byte, pool *api.FramePool) error
	Receive(bytesMax int) ([]byte, error)
}

// executor executes the requests of one stream. *replica.Stream implements it.
type executor interface {
	Execute(q shard.Request, reply func(shard.Response))
	// OnNewestRevision sets a function that is called periodically with the newest revision.
	OnNewestRevision(send func(newest shard.Revision))
	PauseWatches(paused bool)
	SetPeer(overload.Peer)
	Close()
}

// nodeInfo is what client streams need to know of their node.
type nodeInfo struct {
	cluster     shard.ClusterID
	node        shard.NodeID
	incarnation uint64
	newest      func() shard.Revision // newest revision that the node knows to be allocated
	addresses   func() map[shard.NodeID]string
	// addressesVersion grows with every change of addresses.
	addressesVersion func() uint64
	// unreachable is raftgroup.Host.Unreachable. It is nil if the stream's router is not to be told.
	unreachable func() []shard.NodeID
	open        func(session shard.Session, stream uint64) (executor, error)
	// stuck is node.Node.Stuck. The streams of such a node end, so that requests and watches go to other replicas.
	stuck       func() bool
	refusals    *refusals.Log       // nil unless the stream is a client's
	calls       *calls.NativeStream // likewise
	heardPolicy *policyseq.Heard    // nil unless the stream is another node's
	// refused ends the stream: its caller has lost a right, or is a node whose binary has become too old.
	refused chan error
}

func (info *nodeInfo) handshake() shard.ServerHandshake {
	return shard.ServerHandshake{Cluster: info.cluster, Node: info.node, Incarnation: info.incarnation, NewestRevision: info.newest()}
}

// unreachableNodes returns the nodes that the client should avoid.
func (info *nodeInfo) unreachableNodes() []shard.NodeID {
	if info.unreachable == nil {
		return nil
	}
	return info.unreachable()
}

// refuse ends the stream with an error. It does not block.
func (info *nodeInfo) refuse(err error) {
	select {
	case info.refused <- err:
	default:
	}
}

// clientStreams serves client streams.
type clientStreams struct {
	node          *node.Node
	authenticator *authn.Authenticator
	log           *slog.Logger
	stop          *stopSignals
	calls         *calls.Recorder
}

// nodeInfoOf returns the nodeInfo for one stream.
func nodeInfoOf(n *node.Node, open func(session shard.Session, stream uint64) (executor, error)) *nodeInfo {
	id := n.Identity()
	return &nodeInfo{cluster: id.Cluster, node: id.Node, incarnation: id.Incarnation, newest: n.Store().NewestRevision,
		addresses: n.Addresses, addressesVersion: n.AddressesVersion, open: open, refused: make(chan error, 1),
		stuck: n.Stuck}
}

// trustedNodeInfo returns the nodeInfo for a node's stream, which may read and write the system keyspace.
func trustedNodeInfo(n *node.Node) *nodeInfo {
	return nodeInfoOf(n, func(session shard.Session, number uint64) (executor, error) {
		return n.Store().OpenStream(session, number, true)
	})
}

func (o *clientStreams) Stream(s *api.RawStream) error {
	ctx := s.Context()
	caller, err := o.authenticator.Identify(ctx)
	switch {
	case err == nil && caller.IsNode():
		err = o.serveNode(s)
	case err == nil && isOldClient(ctx):
		err = o.serveOldClient(s, caller)
	case err == nil:
		if err := o.node.Founding().Err(); err != nil {
			return err // at once: the client connects again by itself, and would take a wait for silence
		}
		err = o.serveClient(s, caller)
	case isNoUser(err):
		err = o.serveNobody(s, caller)
	default:
		return refuseUser(ctx, caller, api.OperationsStreamMethod, rpc.AnyUser, err)
	}
	if err != nil && ctx.Err() == nil {
		o.log.Info("client stream ended with an error", "err", err)
	}
	return err
}

func (o *clientStreams) serveNode(s *api.RawStream) error {
	info := trustedNodeInfo(o.node)
	info.heardPolicy = o.node.Policy().Heard()
	release, err := o.node.AdmitNodeStream(api.ClientVersion(s.Context()), info.refuse)
	if err != nil {
		return err
	}
	defer release()
	return serveOperations(s, info, o.stop)
}

// serveOperations serves one client stream until it ends.
//
// The client sends its handshake first. The server opens the stream in the store, which
// supersedes the session's older streams, and only then answers with its own handshake. The
// client sends requests after that. So no request arrives on a stream that the store does not
// know, and a client that reached the wrong cluster has sent none.
//
// Responses are sent in any order. A frame has as many as were waiting. Notices tell the client of
// the cluster's nodes, and that it should leave (shard.Notice).
func serveOperations(s frameStream, info *nodeInfo, stop *stopSignals) error {
	type opening struct {
		exec executor
		err  error
	}
	openings := make(chan opening, 1)
	go func() {
		exec, err := acceptHandshake(s, info)
		openings <- opening{exec, err}
	}()
	var exec executor
	select {
	case o := <-openings:
		if o.err != nil {
			return endOfStream(o.err)
		}
		exec = o.exec
	case <-stop.cut:
		go func() { // returns when s ends, which is when this function returns
			if o := <-openings; o.err == nil {
				o.exec.Close()
			}
		}()
		return shard.ErrUnavailable
	}
	defer exec.Close()
	// The first goroutine that returns ends the stream, and with it the other one.
	ended := make(chan error, 2)
	out := newResponseQueue(info, exec.PauseWatches)
	defer out.close()
	exec.SetPeer(overload.Peer{OnCongestion: func() { out.add(shard.Response{Err: shard.ErrBusy}) }})
	exec.OnNewestRevision(func(newest shard.Revision) {
		if info.stuck() {
			info.refuse(shard.ErrUnavailable)
		}
		out.update(newest)
	})
	go func() { ended <- out.sendTo(s) }()
	go func() { ended <- receiveRequests(s, info.calls, exec, out.add) }()
	for leave := stop.leave; ; leave = nil {
		select {
		case err := <-ended:
			return endOfStream(err)
		case err := <-info.refused:
			return err
		case <-out.overflowed:
			return &shard.InvalidError{Field: "stream", Reason: "has too many unread responses; the client must read while it sends"}
		case <-leave:
			out.askToLeave()
		case <-stop.cut:
			return shard.ErrUnavailable
		}
	}
}

// endOfStream returns the error of a stream, or nil if the client ended it.
func endOfStream(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// acceptHandshake answers a client's handshake. The caller closes the executor.
func acceptHandshake(s frameStream, info *nodeInfo) (executor, error) {
	first, err := s.Receive(shard.FrameBytesMax)
	if err != nil {
		return nil, err
	}
	handshake, err := shard.DecodeClientHandshake(first)
	if err != nil {
		return nil, err
	}
	if handshake.Cluster != info.cluster {
		return nil, &shard.InvalidError{Field: "cluster", Reason: handshake.Cluster.String() + " is not the cluster of this node, which is " + info.cluster.String()}
	}
	if self := info.handshake().Node; handshake.Node != self {
		// The answer tells the client which node this is. The error ends the stream.
		err := s.Send(shard.AppendServerHandshake(nil, info.handshake()), nil)
		return nil, errors.Join(&shard.InvalidError{Field: "node", Reason: fmt.Sprintf("%d is not here; this is node %d", handshake.Node, self)}, err)
	}
	if info.stuck() {
		return nil, shard.ErrUnavailable
	}
	exec, err := info.open(handshake.Session, handshake.Stream)
	if err != nil {
		return nil, err
	}
	if err := s.Send(shard.AppendServerHandshake(nil, info.handshake()), nil); err != nil {
		exec.Close()
		return nil, err
	}
	return exec, nil
}

func receiveRequests(s frameStream, recorded *calls.NativeStream, exec executor, reply calls.Reply) error {
	for {
		frame, err := s.Receive(shard.FrameBytesMax)
		if err != nil {
			return err
		}
		if err := recorded.Execute(frame, exec.Execute, reply); err != nil {
			return err
		}
	}
}

// responseQueue packs responses into frames, and sends notices. It is safe for concurrent use.
type responseQueue struct {
	mu          sync.Mutex
	wake        sync.Cond
	frame       []byte   // being filled; empty or started
	ready       [][]byte // complete frames
	bytes       int      // in frame and ready
	closed      bool
	info        *nodeInfo
	newestSent  shard.Revision // in the last frame that was started
	noticeDue   bool           // the next frame is a notice
	noticed     uint64         // version of the addresses in the last notice
	unreachable []shard.NodeID // in the last notice
	leaving     bool           // notices ask the client to leave

	pauseWatches func(bool)
	paused       bool

	overflowed chan struct{} // closed when unreadBytesMax is exceeded
}

func newResponseQueue(info *nodeInfo, pauseWatches func(bool)) *responseQueue {
	r := &responseQueue{info: info, pauseWatches: pauseWatches, noticeDue: true, overflowed: make(chan struct{})}
	r.wake.L = &r.mu
	return r
}

func (r *responseQueue) add(p shard.Response) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	if size := p.Result.Bytes(); size > smallResultBytes && r.bytes+size > unreadBytesMax/2 {
		p = shard.Response{ID: p.ID, Err: unreadError(&p)}
	}
	if p.Err != nil && p.ID != 0 {
		r.info.refusals.Add(refusals.KindOf(p.Err), "")
	}
	before := len(r.frame)
	if before == 0 {
		r.beginLocked(r.info.newest())
	}
	r.frame = shard.AppendResponse(r.frame, &p)
	r.bytes += len(r.frame) - before
	if len(r.frame) >= frameBytesTarget {
		r.ready = append(r.ready, r.frame)
		r.frame = nil
	}
	if !r.paused && r.bytes > watchPauseBytes {
		r.paused = true
		r.pauseWatches(true)
	}
	if r.bytes > unreadBytesMax {
		r.closed = true
		r.frame, r.ready = nil, nil
		close(r.overflowed)
	}
	r.wake.Signal()
}

func (r *responseQueue) beginLocked(newest shard.Revision) {
	r.frame = shard.BeginResponses(framePool.Buffer(), newest)
	r.newestSent = newest
}

// update sends a notice if the addresses or the unreachable nodes have changed. And it sends the newest revision in a
// frame without responses, unless the client has it already or another frame is waiting, which has about
// the same one.
func (r *responseQueue) update(newest shard.Revision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.noticed != r.info.addressesVersion() || !slices.Equal(r.unreachable, r.info.unreachableNodes()) {
		r.noticeDue = true
		r.wake.Signal()
	}
	if r.closed || newest <= r.newestSent || len(r.frame) > 0 || len(r.ready) > 0 {
		return
	}
	r.beginLocked(newest)
	r.bytes += len(r.frame)
	r.wake.Signal()
}

// askToLeave sends a notice that asks the client to leave.
func (r *responseQueue) askToLeave() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noticeDue, r.leaving = true, true
	r.wake.Signal()
}

// noticeLocked is made when it is sent. So the addresses are in memory once for each client that is
// being told of them, and not for each client.
func (r *responseQueue) noticeLocked() []byte {
	notice := shard.Notice{Leaving: r.leaving, Unreachable: r.info.unreachableNodes()}
	version := r.info.addressesVersion()
	if r.unreachable == nil || r.noticed != version || r.leaving { // in a failover, all streams get a notice at once
		notice.Nodes = r.info.addresses()
	}
	r.noticeDue, r.noticed, r.unreachable = false, version, notice.Unreachable
	return shard.AppendNotice(framePool.Buffer(), &notice)
}

// smallResultBytes is the size of a result that is queued however much is unread.
const smallResultBytes = 1 << 10

// unreadError replaces a large result while the client has not read enough earlier responses.
// Many small requests may have large results at the same moment. To disconnect the client for
// them would leave its writes without an outcome.
//
// A request that wrote nothing gets ErrBusy and can be repeated. A batch that wrote something gets
// ErrUndetermined, and a later attempt of the same operation returns the outcome.
func unreadError(p *shard.Response) error {
	if len(p.Result.Results) > 0 && p.Result.Revision != 0 {
		return shard.ErrUndetermined
	}
	return shard.ErrBusy
}

func (r *responseQueue) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	r.wake.Signal()
}

// next blocks until there is a frame, and returns nil after close.
func (r *responseQueue) next() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	for !r.closed && !r.noticeDue && len(r.frame) == 0 && len(r.ready) == 0 {
		r.wake.Wait()
	}
	if r.closed {
		return nil
	}
	if r.noticeDue {
		return r.noticeLocked()
	}
	var frame []byte
	if len(r.ready) > 0 {
		frame, r.ready = r.ready[0], r.ready[1:]
	} else {
		frame, r.frame = r.frame, nil
	}
	r.bytes -= len(frame)
	if r.paused && r.bytes <= watchPauseBytes/2 {
		r.paused = false
		r.pauseWatches(false)
	}
	return frame
}

func (r *responseQueue) sendTo(s frameStream) error {
	policy := policyseq.Sender{Heard: r.info.heardPolicy}
	for {
		// Goroutines that are about to add a response run first and share this frame. A
		// frame and its system call cost far more than a response.
		runtime.Gosched()
		frame := r.next()
		if frame == nil {
			return nil
		}
		if ahead := policy.TakeFrame(); ahead != nil {
			if err := s.Send(ahead, nil); err != nil {
				return err
			}
		}
		if err := s.Send(frame, &framePool); err != nil {
			return err
		}
	}
}
