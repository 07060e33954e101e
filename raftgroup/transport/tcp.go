package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/loglimit"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/pace"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// Config configures a TCP transport. Cluster, Node, Incarnation, DialOptions, Gate and all functions are
// required. Zero limits and durations mean the defaults.
type Config struct {
	Cluster     shard.ClusterID
	Node        shard.NodeID
	Incarnation uint64
	// Gate has the node's cluster versions.
	Gate *clusterversion.Gate
	// Witness refuses nodes whose stores went back in time. Optional.
	Witness *Witness
	// Running asks the process at an address for its incarnation. It returns false unless the given node of this
	// cluster answers within the timeout. So no copy of a running node's store is admitted. It may be called by
	// several goroutines.
	Running func(address string, node shard.NodeID, timeout time.Duration) (incarnation uint64, answers bool)
	// Address is where other nodes reach this one. It is advertised to them.
	Address string
	// Addresses returns the address of a node, or "" if it is unknown. It is called before
	// a connection is made, from any goroutine.
	Addresses func(shard.NodeID) string
	// OnPeer is called when another node has connected. It is called from any goroutine
	// and must not block.
	OnPeer func(Peer)
	// OnRefused is called when another node refuses this one, so that a process on a copied
	// or foreign store can stop. It is called from any goroutine, perhaps often, and must
	// not block.
	OnRefused func(by shard.NodeID, why *RefusedError)
	// Dial connects to the node at an address, for api.PeerProtocol. It has checked that the other
	// side is a node. It may be called by several goroutines.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// DialOptions are those of the gRPC connections for snapshots. They contain at least the
	// transport credentials.
	DialOptions []grpc.DialOption
	Logger      *slog.Logger

	QueueBytesMax     int // bytes of messages that wait for one node; default 64 MiB
	FrameBytes        int // size up to which messages share a frame; default 1 MiB
	SmallSnapshotsMax int // small snapshots that are sent to one node at a time; default 8
	SnapshotQueueMax  int // snapshots that wait for one node; default 8,192
	LargeSnapshotsMax int // large snapshots that are sent to all nodes together at a time; default 2

	// SnapshotRate limits the bytes of large snapshots per second: those that this node
	// sends, and those that it receives. SetSnapshotRate changes it. Default 40 MiB. A
	// chunk must get through within SnapshotStallTimeout, which sets the lowest useful rate.
	SnapshotRate int64

	HandshakeTimeout     time.Duration // for connecting, and for the peer handshake; default 3 s
	SilenceMax           time.Duration // after which a node that sends no sign of life is given up; default 15 s
	BackoffMin           time.Duration // before the first reconnect; default 100 ms
	BackoffMax           time.Duration // default 2 s
	UnreachableInterval  time.Duration // between two PeerUnreachable calls for a node that stays unreachable; default 5 s
	SnapshotStallTimeout time.Duration // after which a snapshot without progress is given up; default 60 s
	SnapshotRetryDelay   time.Duration // before a postponed snapshot is tried again; default 500 ms
}

// Peer describes another node that has connected.
type Peer struct {
	Node        shard.NodeID
	Address     string // "" if it advertises none
	Incarnation uint64
}

func (c *Config) setDefaults() {
	setDefault(&c.QueueBytesMax, 64<<20)
	setDefault(&c.FrameBytes, 1<<20)
	setDefault(&c.SmallSnapshotsMax, 8)
	setDefault(&c.SnapshotQueueMax, 8192)
	setDefault(&c.LargeSnapshotsMax, 2)
	setDefault(&c.SnapshotRate, 40<<20)
	setDefault(&c.HandshakeTimeout, 3*time.Second)
	setDefault(&c.SilenceMax, api.SilenceMax)
	setDefault(&c.BackoffMin, 100*time.Millisecond)
	setDefault(&c.BackoffMax, 2*time.Second)
	setDefault(&c.UnreachableInterval, 5*time.Second)
	setDefault(&c.SnapshotStallTimeout, time.Minute)
	setDefault(&c.SnapshotRetryDelay, 500*time.Millisecond)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// TCP is the transport between processes: a connection for messages in each direction between two
// nodes, and gRPC streams for snapshots. All methods are safe for concurrent use.
//
// Lock order: TCP.mu, then peer.mu, then largeMu. Callbacks are called without a lock.
type TCP struct {
	cfg          Config
	dialOptions  []grpc.DialOption
	process      uint64
	identities   peerIdentities
	counters     counters
	chunks       api.FramePool // of snapshots
	logLimit     *loglimit.Limit
	startTime    time.Time
	sendPacer    pace.Pacer // of snapshots that are sent
	receivePacer pace.Pacer // of large snapshots that are received

	ctx    context.Context // canceled by Close
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	policy   atomic.Pointer[policyseq.Heard]
	receiver atomic.Pointer[raftgroup.Receiver]
	peers    atomic.Pointer[map[shard.NodeID]*peer] // replaced under mu, read without it

	mu         sync.Mutex
	closed     bool
	addresses  map[shard.NodeID]string // set by SetAddress
	advertised map[shard.NodeID]string // advertised by the nodes themselves; used if no other address is known
	inbound    map[shard.NodeID]map[*inbound]struct{}

	largeMu        sync.Mutex
	largeSnapshots pace.LargeQueue[*snapshotTask]
}

var (
	_ raftgroup.Transport = (*TCP)(nil)
	_ policyseq.Transport = (*TCP)(nil)
)

// SetHeardPolicy makes the transport exchange the sequence number of the policy with other nodes. Call it before Start.
func (t *TCP) SetHeardPolicy(h *policyseq.Heard) { t.policy.Store(h) }

// NewTCP returns a transport. It sends and receives nothing before Start. It panics if cfg lacks a dependency.
func NewTCP(cfg Config) (*TCP, error) {
	require.Fields(cfg, "Witness", "Logger")
	cfg.setDefaults()
	if cfg.Cluster.IsZero() || cfg.Node == 0 {
		return nil, errors.New("a transport needs a cluster ID and a node ID")
	}
	if len(cfg.Address) > addressBytesMax {
		return nil, fmt.Errorf("the advertised address has %d bytes, the limit is %d", len(cfg.Address), addressBytesMax)
	}
	dial := slices.Concat(api.DialOptions(), cfg.DialOptions)
	// A new client does not connect yet, but checks the options.
	probe, err := grpc.NewClient("passthrough:///127.0.0.1:1", dial...)
	if err != nil {
		return nil, fmt.Errorf("options for connections to other nodes: %w", err)
	}
	if err := probe.Close(); err != nil {
		return nil, err
	}
	process := rand.Uint64()
	ctx, cancel := context.WithCancelCause(context.Background())
	t := &TCP{
		cfg:            cfg,
		dialOptions:    dial,
		process:        process,
		identities:     peerIdentities{self: handshakeReply{Cluster: cfg.Cluster, Node: cfg.Node, Incarnation: cfg.Incarnation, Process: process}, witness: cfg.Witness},
		logLimit:       loglimit.New(1, logEvery),
		ctx:            ctx,
		cancel:         cancel,
		startTime:      time.Now(),
		largeSnapshots: pace.LargeQueue[*snapshotTask]{ActiveMax: cfg.LargeSnapshotsMax},
		addresses:      make(map[shard.NodeID]string),
		advertised:     make(map[shard.NodeID]string),
		inbound:        make(map[shard.NodeID]map[*inbound]struct{}),
	}
	t.SetSnapshotRate(cfg.SnapshotRate)
	t.peers.Store(&map[shard.NodeID]*peer{})
	return t, nil
}

var (
	errClosed      = errors.New("this node closes its transport")
	errNodeRemoved = errors.New("the node was removed from the address book")
)

// RegisterWith registers the service for the snapshots of other nodes. The server must have
// been made with api.ServerOptions, and must not serve yet.
func (t *TCP) RegisterWith(r grpc.ServiceRegistrar) { api.RegisterPeerStream(r, acceptor{t}) }

// Start begins to send and receive; r is the receiver. Before Start, streams of other nodes
// are refused, and Send returns false.
func (t *TCP) Start(r raftgroup.Receiver) { t.receiver.Store(&r) }

// Close ends all streams and waits until no callback is running any more. Waiting messages
// are dropped, snapshots fail. Do not call it from a callback. Call it before the server's
// GracefulStop, which waits for streams.
func (t *TCP) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.cancel(errClosed)
	t.wg.Wait()
}

// SetAddress sets the address of a node. It takes precedence over Config.Addresses. ""
// removes the node: its connection is closed, and whatever waits for it is dropped.
func (t *TCP) SetAddress(node shard.NodeID, address string) {
	t.mu.Lock()
	changed := t.addresses[node] != address
	if address == "" {
		delete(t.addresses, node)
		delete(t.advertised, node)
	} else {
		t.addresses[node] = address
	}
	p := (*t.peers.Load())[node]
	if p != nil && address == "" {
		peers := maps.Clone(*t.peers.Load())
		delete(peers, node)
		t.peers.Store(&peers)
	}
	t.mu.Unlock()
	switch {
	case p == nil:
	case address == "":
		p.cancel(errNodeRemoved)
	case changed:
		p.skipBackoff()
	}
}

// address returns the address of a node: the one from SetAddress, from Config.Addresses, or
// from the node itself, in that order.
func (t *TCP) address(node shard.NodeID) string {
	t.mu.Lock()
	set, learned := t.addresses[node], t.advertised[node]
	t.mu.Unlock()
	if set != "" {
		return set
	}
	if a := t.cfg.Addresses(node); a != "" {
		return a
	}
	return learned
}

// Send implements raftgroup.Transport. encode runs under a lock of the node's queue and
// must not call the transport.
func (t *TCP) Send(to shard.NodeID, size int, encode func(frame []byte) []byte) bool {
	return t.send(to, size, encode, false)
}

// SendUrgent implements raftgroup.Transport, like Send.
func (t *TCP) SendUrgent(to shard.NodeID, size int, encode func(frame []byte) []byte) bool {
	return t.send(to, size, encode, true)
}

func (t *TCP) send(to shard.NodeID, size int, encode func(frame []byte) []byte, urgent bool) bool {
	if p := t.peer(to); p != nil && p.send(size, encode, urgent) {
		return true
	}
	t.counters.messagesDropped.Add(1)
	return false
}

// SendSnapshot implements raftgroup.Transport. done is called on another goroutine, after
// SendSnapshot has returned, without a lock of the transport.
func (t *TCP) SendSnapshot(to shard.NodeID, open func() (raftgroup.OutgoingSnapshot, error), done func(error)) {
	task := &snapshotTask{open: open, done: done}
	var err error
	if p := t.peer(to); p == nil {
		err = fmt.Errorf("%w: the address of node %d is not known, or the transport is closed", shard.ErrUnavailable, to)
	} else {
		task.peer = p
		err = p.enqueueSnapshot(task)
	}
	if err != nil {
		end := func() { t.endSnapshot(task, err) }
		if !t.spawn(end) {
			go end()
		}
	}
}

// SetSnapshotRate sets the limit for bytes of large snapshots per second, for sending and
// for receiving.
func (t *TCP) SetSnapshotRate(bytesPerSecond int64) {
	t.sendPacer.SetRate(bytesPerSecond)
	t.receivePacer.SetRate(bytesPerSecond)
}

// Stats returns current figures.
func (t *TCP) Stats() Stats {
	s := t.counters.stats()
	for _, p := range *t.peers.Load() { //order-free: a sum
		p.mu.Lock()
		s.QueuedBytes += int64(p.queue.bytes + p.queue.urgentBytes())
		s.QueuedSnapshots += int64(len(p.waitingSnapshots))
		s.SendingSnapshots += int64(p.snapshotSenders)
		p.mu.Unlock()
	}
	t.largeMu.Lock()
	waiting, active := t.largeSnapshots.Len()
	s.QueuedSnapshots += int64(waiting)
	s.SendingSnapshots += int64(active)
	t.largeMu.Unlock()
	return s
}

// TrafficTo returns what this transport has had for one node.
func (t *TCP) TrafficTo(node shard.NodeID) linkprobe.Traffic {
	p := (*t.peers.Load())[node]
	if p == nil {
		return linkprobe.Traffic{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return linkprobe.Traffic{Queued: p.queue.taken + uint64(p.queue.bytes), Dequeued: p.queue.taken,
		Snapshots: p.snapshotBytesSent.Load()}
}

// peer returns the peer for a node, and creates it if necessary. It returns nil if the
// address is unknown or the transport does not run.
func (t *TCP) peer(node shard.NodeID) *peer {
	if p := (*t.peers.Load())[node]; p != nil {
		return p
	}
	if node == t.cfg.Node || t.receiver.Load() == nil || t.address(node) == "" {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	known := *t.peers.Load()
	if p := known[node]; p != nil || t.closed {
		return p
	}
	p := newPeer(t, node)
	peers := maps.Clone(known)
	peers[node] = p
	t.peers.Store(&peers)
	t.wg.Add(1)
	go func() {
		defer t.wg.Done()
		p.run()
	}()
	return p
}

// spawn runs f on a goroutine, for which Close waits. It returns false, and does nothing, after Close has begun.
func (t *TCP) spawn(f func()) bool {
	if !t.begin() {
		return false
	}
	go func() {
		defer t.wg.Done()
		f()
	}()
	return true
}

// currentReceiver returns the receiver. Call it after Start only.
func (t *TCP) currentReceiver() raftgroup.Receiver { return *t.receiver.Load() }

const logEvery = 10 * time.Second

// logOnce logs each kind of event at most once per logEvery and node. what is a constant.
func (t *TCP) logOnce(level slog.Level, node shard.NodeID, what string, err error) {
	if _, ok := t.logLimit.Allow(fmt.Sprint(what, node), time.Now()); ok {
		t.cfg.Logger.Log(context.Background(), level, what, "peer", uint64(node), "err", err)
	}
}
