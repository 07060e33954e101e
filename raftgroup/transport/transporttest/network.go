package transporttest

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/pace"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// Network connects nodes in memory. It is safe for concurrent use.
//
// Everything that happens on it is a step of env, on the queue of the node that it happens
// to. So the network is deterministic if env is.
//
// A message that Send accepts is delivered once, after the delay that Hook returns. It is
// lost if Hook drops it, if the nodes are partitioned, or if the receiver ends before. Hook
// may also duplicate it. Messages with different delays overtake each other.
type Network struct {
	env env.Env
	cfg NetworkConfig

	mu       sync.Mutex
	nodes    map[shard.NodeID]*Memory
	newest   map[shard.NodeID]uint64 // newest incarnation
	queues   map[shard.NodeID]env.Queue
	isolated map[shard.NodeID]bool
	cut      map[direction]bool
}

type direction struct{ from, to shard.NodeID }

// NetworkConfig configures a Network. Zero limits and durations mean the defaults of
// transport.Config.
type NetworkConfig struct {
	// Hook returns what happens to a delivery. It is called without a lock, in the step
	// that sends. Default: everything is delivered at once.
	Hook                func(Delivery) Outcome
	QueueBytesMax       int
	SmallSnapshotsMax   int
	SnapshotQueueMax    int
	LargeSnapshotsMax   int
	SnapshotRate        int64
	SnapshotRetryDelay  time.Duration
	UnreachableInterval time.Duration
}

// Delivery describes something that is about to be delivered.
type Delivery struct {
	From, To shard.NodeID
	Bytes    int
	Snapshot bool // a frame of a snapshot, or an answer to it; else a message
	Urgent   bool // a message that overtakes those in the sender's queue
}

// Outcome is what happens to a delivery. The zero value delivers it at once.
type Outcome struct {
	Drop  bool // a lost frame breaks a snapshot's stream; a message is lost silently
	Delay time.Duration
	// QueueTime is the part of Delay that a message spends in the sender's queue, because the link is full. It shows
	// in TrafficTo.
	QueueTime time.Duration
	// FlipBit, if not 0, is the number of a bit that arrives inverted; the first one is 1. It
	// has an effect on chunks of snapshots only: these have checksums.
	FlipBit int
	// Duplicate delivers a message a second time, DuplicateDelay after it was sent.
	Duplicate      bool
	DuplicateDelay time.Duration
}

// NewNetwork returns a network without nodes.
func NewNetwork(e env.Env, cfg NetworkConfig) *Network {
	cfg.QueueBytesMax = cmp.Or(cfg.QueueBytesMax, 64<<20)
	cfg.SmallSnapshotsMax = cmp.Or(cfg.SmallSnapshotsMax, 8)
	cfg.SnapshotQueueMax = cmp.Or(cfg.SnapshotQueueMax, 8192)
	cfg.LargeSnapshotsMax = cmp.Or(cfg.LargeSnapshotsMax, 2)
	cfg.SnapshotRate = cmp.Or(cfg.SnapshotRate, 40<<20)
	cfg.SnapshotRetryDelay = cmp.Or(cfg.SnapshotRetryDelay, 500*time.Millisecond)
	cfg.UnreachableInterval = cmp.Or(cfg.UnreachableInterval, 5*time.Second)
	return &Network{
		env: e, cfg: cfg,
		nodes:    make(map[shard.NodeID]*Memory),
		newest:   make(map[shard.NodeID]uint64),
		queues:   make(map[shard.NodeID]env.Queue),
		isolated: make(map[shard.NodeID]bool),
		cut:      make(map[direction]bool),
	}
}

// Memory is the transport of one process of a node on a Network.
type Memory struct {
	network     *Network
	node        shard.NodeID
	incarnation uint64
	queue       env.Queue

	statsMu sync.Mutex
	stats   transport.Stats // without the current numbers

	// Guarded by network.mu.
	gate     *clusterversion.Gate
	witness  *transport.Witness
	policy   *policyseq.Heard
	refused  func(by shard.NodeID, why *transport.RefusedError)
	receiver raftgroup.Receiver
	ended    bool // closed, crashed or replaced by a newer incarnation: it neither sends nor receives
	crashed  bool // ended, and none of its callbacks is called any more
	peers    map[shard.NodeID]*memoryPeer

	largeSnapshots pace.LargeQueue[*transfer]
	largeTransfers []*transfer // large snapshots that wait or are being sent
	sendPacer      pace.Pacer  // of snapshots that are sent
	receivePacer   pace.Pacer  // of large ones that are received
}

var (
	_ raftgroup.Transport = (*Memory)(nil)
	_ policyseq.Transport = (*Memory)(nil)
)

// memoryPeer is a process's connection to another node.
type memoryPeer struct {
	process       *Memory               // the connected process; nil if there is none
	advanceMark   func(position uint64) // the mark that this process's store has there
	bytesInFlight int                   // of messages
	traffic       linkprobe.Traffic
	lastReport    time.Duration
	unreachable   bool // PeerUnreachable was called, and no message was sent since
	active        []*transfer
	waiting       []*transfer
}

// Join adds a process of a node. It takes part once Start is called. An older incarnation
// of the node that still runs is cut off. An incarnation that is not higher than all before
// is refused.
func (n *Network) Join(node shard.NodeID, incarnation uint64) (*Memory, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if latest, ok := n.newest[node]; ok && incarnation <= latest {
		reason := transport.StaleIncarnation
		if incarnation == latest {
			reason = transport.CopiedStore
		}
		return nil, &transport.RefusedError{Reason: reason, Text: fmt.Sprintf("node %d joins with incarnation %d after %d", node, incarnation, latest)}
	}
	if old := n.nodes[node]; old != nil {
		n.end(old, false)
	}
	q := n.queues[node]
	if q == nil {
		q = n.env.NewQueue(fmt.Sprintf("transport-%d", node))
		n.queues[node] = q
	}
	const newest = clusterversion.Newest
	m := &Memory{network: n, node: node, incarnation: incarnation, queue: q, peers: make(map[shard.NodeID]*memoryPeer),
		gate:           clusterversion.NewGate(clusterversion.State{Newest: newest, Minimum: newest, Active: newest}),
		largeSnapshots: pace.LargeQueue[*transfer]{ActiveMax: n.cfg.LargeSnapshotsMax}}
	m.SetSnapshotRate(n.cfg.SnapshotRate)
	n.newest[node] = incarnation
	n.nodes[node] = m
	return m, nil
}

// Isolate disconnects a node from the network, or connects it again. Others find it
// unreachable, and it finds them unreachable.
func (n *Network) Isolate(node shard.NodeID, off bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isolated[node] = off
	if m := n.nodes[node]; off && m != nil {
		n.breakTransfers(m)
	}
}

// Partition begins or ends to lose silently everything that one node sends to another.
func (n *Network) Partition(from, to shard.NodeID, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[direction{from, to}] = cut
}

// SetGate gives the process its cluster versions. Without it they are all the newest. Call it before Start.
func (m *Memory) SetGate(gate *clusterversion.Gate) {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.gate = gate
}

// SetWitness is Witness and OnRefused of transport.Config, for refusals by other nodes' witnesses. Call it before Start.
func (m *Memory) SetWitness(w *transport.Witness, onRefused func(by shard.NodeID, why *transport.RefusedError)) {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.witness, m.refused = w, onRefused
}

// SetHeardPolicy is transport.TCP.SetHeardPolicy. Every message has the number, because messages overtake each other.
func (m *Memory) SetHeardPolicy(h *policyseq.Heard) {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.policy = h
}

// showPasts lets two processes check each other's stores, as the handshake of m's connection p does. Called under mu.
func (m *Memory) showPasts(p *memoryPeer, target *Memory) bool {
	var refused *transport.RefusedError
	if p.advanceMark, refused = target.witness.AdmitLocal(m.node, m.incarnation, m.witness); refused == nil {
		_, refused = m.witness.AdmitLocal(target.node, target.incarnation, target.witness)
	} else if onRefused, why := m.refused, refused; onRefused != nil {
		m.queue.Submit(func() {
			if _, ok := m.running(); ok {
				onRefused(target.node, why)
			}
		})
	}
	return refused == nil
}

// admits reports whether the versions of two processes let them connect. Called under mu.
func (m *Memory) admits(other *Memory) bool {
	own, others := m.gate.State(), other.gate.State()
	return own.CheckPeer(others) == nil && others.CheckPeer(own) == nil
}

// RefuseOlder is transport.TCP.RefuseOlder.
func (m *Memory) RefuseOlder() {
	n := m.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, other := range n.processes() {
		if m.ended || m.admits(other) {
			continue
		}
		n.breakTransfers(m)
		if p := m.peers[other.node]; p != nil && p.process == other {
			n.setUnreachable(m, p, other.node)
		}
		if p := other.peers[m.node]; p != nil && p.process == m {
			n.setUnreachable(other, p, m.node)
		}
	}
}

// Start begins to send and receive; r is the receiver.
func (m *Memory) Start(r raftgroup.Receiver) {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.receiver = r
}

// Close ends the process in an orderly way. Snapshots that it sends or receives end with an
// error, in later steps.
func (m *Memory) Close() {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.network.end(m, false)
}

// Crash ends the process at once: none of its callbacks is called any more.
func (m *Memory) Crash() {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.network.end(m, true)
}

// Stats returns current figures.
func (m *Memory) Stats() transport.Stats {
	m.statsMu.Lock()
	s := m.stats
	m.statsMu.Unlock()
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	for _, p := range m.peers { //order-free: sums
		s.QueuedBytes += int64(p.bytesInFlight)
		s.QueuedSnapshots += int64(len(p.waiting))
		s.SendingSnapshots += int64(len(p.active))
	}
	waiting, active := m.largeSnapshots.Len()
	s.QueuedSnapshots += int64(waiting)
	s.SendingSnapshots += int64(active)
	return s
}

// TrafficTo is transport.TCP.TrafficTo.
func (m *Memory) TrafficTo(node shard.NodeID) linkprobe.Traffic {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	if p := m.peers[node]; p != nil {
		return p.traffic
	}
	return linkprobe.Traffic{}
}

// countTraffic adds n to a field of a peer's traffic.
func (m *Memory) countTraffic(field *uint64, n int) {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	*field += uint64(n)
}

// count adds n to a field of m.stats.
func (m *Memory) count(field *uint64, n int) {
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	*field += uint64(n)
}

// end removes m from the network. Connected processes find it unreachable. Called under mu.
func (n *Network) end(m *Memory, crashed bool) {
	if m.ended {
		return
	}
	m.ended, m.crashed = true, crashed
	n.breakTransfers(m)
	if n.nodes[m.node] == m {
		delete(n.nodes, m.node)
	}
	for _, other := range n.processes() {
		if p := other.peers[m.node]; p != nil && p.process == m {
			n.setUnreachable(other, p, m.node)
		}
	}
}

// processes returns the running processes in the order of their nodes.
func (n *Network) processes() []*Memory {
	list := make([]*Memory, 0, len(n.nodes))
	for _, m := range n.nodes { //order-free: sorted below
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b *Memory) int { return cmp.Compare(a.node, b.node) })
	return list
}

// peer returns m's connection to a node. Called under mu.
func (m *Memory) peer(to shard.NodeID) *memoryPeer {
	p := m.peers[to]
	if p == nil {
		p = &memoryPeer{}
		m.peers[to] = p
	}
	return p
}

// connect returns m's connection to a node and the process there. If no process answers, it
// reports that and returns nil. Called under mu.
func (n *Network) connect(m *Memory, to shard.NodeID) (*memoryPeer, *Memory) {
	if m.ended || m.receiver == nil || to == m.node {
		return nil, nil
	}
	p := m.peer(to)
	target := n.nodes[to]
	if target == nil || target.receiver == nil || n.isolated[to] || n.isolated[m.node] {
		n.setUnreachable(m, p, to)
		return nil, nil
	}
	if p.process != target {
		if !m.admits(target) || !m.showPasts(p, target) {
			n.setUnreachable(m, p, to)
			return nil, nil
		}
		p.process = target
		m.count(&m.stats.Connects, 1)
	}
	p.unreachable = false
	return p, target
}

// setUnreachable tells m that a node does not answer: at the transition, and once per
// UnreachableInterval while it lasts. Called under mu.
func (n *Network) setUnreachable(m *Memory, p *memoryPeer, node shard.NodeID) {
	connected := p.process != nil
	p.process = nil
	now := n.env.Now()
	if p.unreachable && now-p.lastReport < n.cfg.UnreachableInterval {
		return
	}
	p.unreachable, p.lastReport = true, now
	if connected {
		m.count(&m.stats.Disconnects, 1)
	} else {
		m.count(&m.stats.ConnectsFailed, 1)
	}
	m.queue.Submit(func() {
		if r, ok := m.running(); ok {
			r.PeerUnreachable(node)
		}
	})
}

// running returns the process's receiver, and whether the process takes part.
func (m *Memory) running() (raftgroup.Receiver, bool) {
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	return m.receiver, !m.ended
}

// outcome returns what happens to a delivery. Called without a lock.
func (n *Network) outcome(d Delivery) Outcome {
	n.mu.Lock()
	cut := n.cut[direction{d.From, d.To}]
	n.mu.Unlock()
	switch {
	case cut:
		return Outcome{Drop: true}
	case n.cfg.Hook == nil:
		return Outcome{}
	}
	return n.cfg.Hook(d)
}

// schedule runs step on the queue of m, after d.
func (n *Network) schedule(d time.Duration, m *Memory, step func()) {
	if d <= 0 {
		m.queue.Submit(step)
	} else {
		n.env.AfterFunc(d, m.queue, step)
	}
}

// Send implements raftgroup.Transport.
func (m *Memory) Send(to shard.NodeID, size int, encode func(frame []byte) []byte) bool {
	return m.send(to, size, encode, false)
}

// SendUrgent implements raftgroup.Transport. An urgent message has space of its own, and does not count as traffic.
func (m *Memory) SendUrgent(to shard.NodeID, size int, encode func(frame []byte) []byte) bool {
	return m.send(to, size, encode, true)
}

// send sends a message unless too many bytes would be in flight.
func (m *Memory) send(to shard.NodeID, size int, encode func(frame []byte) []byte, urgent bool) bool {
	const urgentBytesMax = 1 << 20
	n, bytesMax := m.network, m.network.cfg.QueueBytesMax
	if urgent {
		bytesMax += urgentBytesMax
	}
	n.mu.Lock()
	p, target := n.connect(m, to)
	if p == nil || p.bytesInFlight+size > bytesMax {
		n.mu.Unlock()
		m.count(&m.stats.MessagesDropped, 1)
		return false
	}
	n.mu.Unlock()

	frame := encode(make([]byte, 0, size))
	if len(frame) > size {
		panic(fmt.Sprintf("a message was announced with at most %d bytes and encoded with %d", size, len(frame)))
	}
	m.count(&m.stats.FramesSent, 1)
	m.count(&m.stats.MessagesSent, 1)
	m.count(&m.stats.BytesSent, len(frame))
	f := n.outcome(Delivery{From: m.node, To: to, Bytes: len(frame), Urgent: urgent})
	if !urgent {
		m.countQueued(p, len(frame), f.QueueTime)
	}
	if f.Duplicate && !f.Drop {
		m.deliver(p, target, slices.Clone(frame), f.DuplicateDelay)
	}
	if !f.Drop {
		m.deliver(p, target, frame, f.Delay)
	}
	return true
}

// countQueued counts a message that enters the queue to a peer, and leaves it after some time.
func (m *Memory) countQueued(p *memoryPeer, bytes int, queueTime time.Duration) {
	m.countTraffic(&p.traffic.Queued, bytes)
	if queueTime <= 0 {
		m.countTraffic(&p.traffic.Dequeued, bytes)
		return
	}
	m.network.schedule(queueTime, m, func() { m.countTraffic(&p.traffic.Dequeued, bytes) })
}

// deliver delivers a frame to target, which owns it from then on.
func (m *Memory) deliver(p *memoryPeer, target *Memory, frame []byte, delay time.Duration) {
	n := m.network
	n.mu.Lock()
	p.bytesInFlight += len(frame)
	advanceMark, position := p.advanceMark, m.witness.Position()
	targetPolicy, sequence := target.policy, m.policy.Sequence()
	n.mu.Unlock()
	n.schedule(delay, target, func() {
		n.mu.Lock()
		p.bytesInFlight -= len(frame)
		// As over TCP, a newer incarnation of the sender's node cuts the older one off.
		stale := n.newest[m.node] > m.incarnation
		away := target.ended || n.isolated[m.node] || n.isolated[target.node] || p.process != target && !m.admits(target)
		receiver := target.receiver
		n.mu.Unlock()
		if away || stale {
			return
		}
		advanceMark(position)
		targetPolicy.Raise(sequence)
		target.count(&target.stats.FramesReceived, 1)
		target.count(&target.stats.BytesReceived, len(frame))
		err := receiver.Receive(m.node, frame)
		clear(frame) // the next frame takes its place, as over TCP: the receiver must not keep it
		if err != nil {
			n.mu.Lock()
			if !m.ended {
				n.setUnreachable(m, p, target.node) // over TCP the connection would end
			}
			n.mu.Unlock()
		}
	})
}
