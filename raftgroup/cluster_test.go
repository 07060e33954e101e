package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// cluster is a few hosts over real engines. One loop runs them all. Their disks are in memory,
// and lose in a crash what was not synced.
type cluster struct {
	t     testing.TB
	env   *envtest.Env
	nodes []*testNode // node i has ID i+1
	cut   map[[2]shard.NodeID]bool
	// version is activated in each store when it is opened. A test of version 14 sets it before that.
	version clusterversion.Version
	// trust is the setting kv.trust_clocks, which a node gets when it starts.
	trust rollcall.Trust
	// lossPercent is the share of messages that are lost.
	lossPercent uint64
	// duplicatePercent is the share of messages that arrive twice.
	duplicatePercent uint64
	// latePercent is the share of messages that take up to 8 s.
	latePercent uint64
	// instant lets messages take no time.
	instant bool
	// syncDelay is the time that each sync takes, below 2 ms; 0: a random one.
	syncDelay time.Duration
	// filter returns false for messages that are lost; nil if none is.
	filter func(from, to shard.NodeID, e *envelope) bool
	// onSend is called for each message as it leaves its host; may be nil.
	onSend func(from *testNode, e *envelope)
	config func(*Config)
	// snapshotsSent counts those of all nodes.
	snapshotsSent int
	// queueDelay is the time that a snapshot waits to be sent, snapshotDelay the time until it
	// arrives.
	queueDelay, snapshotDelay time.Duration
	// snapshotRate is the bytes per second at which a snapshot is read before it arrives; 0: it is read on arrival.
	snapshotRate int
	// breakStream returns an error if a snapshot's stream is to break before chunk i; nil if
	// none does.
	breakStream func(i int) error
	// asynchronous engines commit as in production: other goroutines wait for the syncs.
	asynchronous bool
	// raftMayPanic: neither that nor the evidence of a lost entry fails the test.
	raftMayPanic bool
}

type testNode struct {
	c           *cluster
	id          shard.NodeID
	fs          *vfs.MemFS
	engine      *storage.Engine
	host        *Host
	machines    map[shard.ID]*testMachine
	incarnation uint64
	env         *process // since the store was opened
	driftPPM    int64    // of its clock
	requests    uint64   // proposals and reads
	sources     []ChunkSource
	wrap        func(vfs.FS) vfs.FS // wraps the disk; may be nil
}

func newCluster(t testing.TB, seed uint64, nodes int) *cluster {
	c := &cluster{t: t, env: newLoop(seed), cut: map[[2]shard.NodeID]bool{}, version: clusterversion.Newest}
	for i := range nodes {
		c.nodes = append(c.nodes, &testNode{c: c, id: shard.NodeID(i + 1), fs: vfs.NewCrashableMem()})
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.stop()
		}
	})
	return c
}

// newStartedCluster returns a running cluster with shard 5 on nodes 1 to 3.
func newStartedCluster(t testing.TB, seed uint64, nodes int) *cluster {
	c := newCluster(t, seed, nodes)
	c.bootstrap(5, 1, 2, 3)
	c.start()
	return c
}

// newWrittenCluster returns a cluster after startAndPut.
func newWrittenCluster(t testing.TB, seed uint64, nodes int) *cluster {
	c := newCluster(t, seed, nodes)
	c.startAndPut()
	return c
}

// newAgreedCluster is newWrittenCluster, after all replicas have applied the put.
func newAgreedCluster(t testing.TB, seed uint64, nodes int) (c *cluster, leader *testNode) {
	c = newWrittenCluster(t, seed, nodes)
	c.mustAgree(5)
	return c, c.waitLeader(5)
}

// startAndPut starts the cluster with shard 5 on nodes 1 to 3, and writes "k=v" to it.
func (c *cluster) startAndPut() {
	c.t.Helper()
	c.bootstrap(5, 1, 2, 3)
	c.start()
	c.put(5, "k=v")
}

// withoutSupport makes a cluster whose nodes do not support each other. So there are no leases, and no
// group sleeps.
func (c *cluster) withoutSupport() {
	c.config = func(cfg *Config) { cfg.Nodes = func() []shard.NodeID { return nil } }
}

func (n *testNode) open() {
	n.env = &process{Env: n.c.env, driftPPM: n.driftPPM, fixedRandom: uint64(n.c.syncDelay)}
	var err error
	fs := vfs.FS(n.fs)
	if n.wrap != nil {
		fs = n.wrap(fs)
	}
	n.engine, err = storage.Open(storage.Config{Dir: "store", FS: fs, MemoryBytes: 32 << 20, Env: n.env, Simulated: !n.c.asynchronous,
		ManifestBytesMax: 1, // as often as Pebble allows, because these stores seldom flush
		Logger:           slog.New(slog.DiscardHandler), Fatal: func(err error) { n.c.t.Errorf("node %d: %v", n.id, err) }})
	if err != nil {
		n.c.t.Fatal(err)
	}
	if !n.engine.Gate().IsActive(n.c.version) {
		n.activate(n.c.version)
	}
}

// activate returns when a cluster version is active in the node's store.
func (n *testNode) activate(version clusterversion.Version) {
	n.c.t.Helper()
	if err := errors.Join(n.engine.RaiseMinimum(version), n.engine.RaiseActive(version, func() {})); err != nil {
		n.c.t.Fatal(err)
	}
	n.sync()
}

// start opens the store, if it is not open, and loads all groups.
func (n *testNode) start() {
	if n.engine == nil {
		n.open()
	}
	var err error
	if n.host, err = NewHost(n.config()); err != nil {
		n.c.t.Fatal(err)
	}
	n.host.RollCalls().SetTrust(n.c.trust)
	if err := n.host.Load(); err != nil {
		n.c.t.Fatal(err)
	}
}

// config returns the configuration of the node's next incarnation.
func (n *testNode) config() Config {
	n.incarnation++
	n.machines = map[shard.ID]*testMachine{}
	cfg := Config{Node: n.id, Incarnation: n.incarnation, Env: n.env, Engine: n.engine,
		Transport: &loopTransport{n: n, incarnation: n.incarnation},
		Nodes:     n.c.ids,
		Workers:   1, // or the order of steps would depend on the machine

		RequestsSeen: func() uint64 { return n.requests },
		OnForgotten: func(e *ForgottenError) {
			if !n.c.raftMayPanic {
				n.c.t.Errorf("node %d: %v", n.id, e)
			}
		},
		Covers: func(id shard.ID, key []byte) bool {
			return n.coveredBy(id, shard.Span{Start: key, End: append(bytes.Clone(key), 0)}) != 0
		},
		ReserveSpan: func(state *storage.ReplicaState) (func(), error) {
			if other := n.coveredBy(state.Descriptor.ID, state.Descriptor.Span); other != 0 {
				return nil, fmt.Errorf("its span is shard %d's: %w", other, shard.ErrBusy)
			}
			return func() {}, nil
		},
		NewMachine: func(g *Group, state *storage.ReplicaState) (Machine, error) {
			m := newTestMachine(n.c.t, n.engine, g, state)
			n.machines[g.Shard()], m.raftMayPanic = m, n.c.raftMayPanic
			return m, nil
		}}
	if n.c.config != nil {
		n.c.config(&cfg)
	}
	return Standalone(cfg)
}

// coveredBy returns another shard than id that covers a part of span here, or 0.
func (n *testNode) coveredBy(id shard.ID, span shard.Span) shard.ID {
	for other, m := range n.machines {
		if other != id && !m.removed && m.state != nil && m.state.Descriptor.Span.Overlaps(span) {
			return other
		}
	}
	return 0
}

func (n *testNode) stop() {
	if n.host != nil {
		n.host.Close()
		n.host = nil
	}
	for _, s := range n.sources { // as a closed transport does
		s.Close()
	}
	n.sources = nil
	if n.engine != nil {
		n.env.ended = true
		if err := n.engine.Close(); err != nil {
			n.c.t.Errorf("close node %d: %v", n.id, err)
		}
		n.engine = nil
	}
}

// crash stops the node. Everything that was not synced is lost.
func (n *testNode) crash() {
	after := n.fs.CrashClone(vfs.CrashCloneCfg{})
	n.stop()
	n.fs = after
}

func (c *cluster) start() {
	for _, n := range c.nodes {
		n.start()
	}
}

// crashAndStart crashes all nodes at once, and starts them again.
func (c *cluster) crashAndStart() {
	for _, n := range c.nodes {
		n.crash()
	}
	c.start()
}

func (c *cluster) node(id shard.NodeID) *testNode { return c.nodes[id-1] }

// bootstrap writes the first replicas of a shard: replica i on the i-th of nodes.
func (c *cluster) bootstrap(id shard.ID, nodes ...shard.NodeID) {
	c.bootstrapSpan(id, testSpan(id), nodes...)
}

// bootstrapSpan is bootstrap for a shard with another span than its testSpan.
func (c *cluster) bootstrapSpan(id shard.ID, span shard.Span, nodes ...shard.NodeID) {
	d := shard.Descriptor{ID: id, Span: span, Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, NextReplica: 1}
	for _, n := range nodes {
		d.Replicas = append(d.Replicas, shard.Replica{ID: d.NextReplica, Node: n, Role: shard.Voter})
		d.NextReplica++
	}
	for _, r := range d.Replicas {
		n := c.node(r.Node)
		if n.engine == nil {
			n.open()
		}
		b := n.engine.NewBatch()
		b.PutInitialReplica(r.ID, &storage.ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: d})
		n.commitSync(b)
	}
}

// commitSync commits b, and returns when it is durable.
func (n *testNode) commitSync(b *storage.Batch) {
	n.c.t.Helper()
	done := make(chan struct{})
	if err := n.engine.CommitSync(b, 0, func() { close(done) }); err != nil {
		n.c.t.Fatal(err)
	}
	if n.c.asynchronous {
		<-done
		return
	}
	n.c.until("a batch is synced", func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	})
}

// until runs the loop until cond holds. It fails the test after a minute.
func (c *cluster) until(what string, cond func() bool) {
	c.t.Helper()
	if !c.within(time.Minute, cond) {
		c.t.Fatalf("%v: not within a minute: %s", c.env.Now(), what)
	}
}

// untilAll runs the loop until cond holds for all nodes at once.
func (c *cluster) untilAll(what string, cond func(*testNode) bool) {
	c.t.Helper()
	c.until(what, func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool { return !cond(n) })
	})
}

// within runs the loop until cond holds, and reports whether it did so within d.
func (c *cluster) within(d time.Duration, cond func() bool) bool {
	for end := c.env.Now() + d; !cond(); {
		if c.env.Now() > end || !c.env.Step() {
			return false
		}
	}
	return true
}

// ids returns all nodes.
func (c *cluster) ids() (ids []shard.NodeID) {
	for _, n := range c.nodes {
		ids = append(ids, n.id)
	}
	return ids
}

func (c *cluster) runFor(d time.Duration) {
	for end := c.env.Now() + d; c.env.Now() < end && c.env.Step(); {
	}
}

// leader returns the node that leads the shard in the highest term, or nil.
func (c *cluster) leader(id shard.ID) *testNode {
	var best *testNode
	for _, n := range c.nodes {
		if m := n.machine(id); m != nil && !m.removed && m.leadership.Leading &&
			(best == nil || m.leadership.Term > best.machine(id).leadership.Term) {
			best = n
		}
	}
	return best
}

func (n *testNode) machine(id shard.ID) *testMachine {
	if n.host == nil {
		return nil
	}
	return n.machines[id]
}

func (n *testNode) group(id shard.ID) *Group {
	g, ok := n.host.Group(id)
	if !ok {
		n.c.t.Fatalf("node %d has no group %d", n.id, id)
	}
	return g
}

func (c *cluster) waitLeader(id shard.ID) *testNode {
	c.t.Helper()
	c.until(fmt.Sprintf("shard %d has a leader", id), func() bool { return c.leader(id) != nil })
	return c.leader(id)
}

// outcome is the result of one call.
type outcome struct {
	calls int
	res   Result
	err   error
	value string // of a read
}

func (o *outcome) done() bool { return o.calls > 0 }

// propose proposes "key=value" in the term in which the node leads.
func (n *testNode) propose(id shard.ID, op string) *outcome {
	_, o := n.proposal(id, op)
	return o
}

func (n *testNode) proposal(id shard.ID, op string) (*Proposal, *outcome) {
	n.requests++
	o := &outcome{}
	p := &Proposal{Header: []byte(op[:len(op)/2]), Body: []byte(op[len(op)/2:]), Term: n.machine(id).leadership.Term,
		Done: func(res Result, err error) {
			if o.calls++; o.calls > 1 {
				n.c.t.Errorf("%s: Done called %d times", op, o.calls)
			}
			o.res, o.err = res, err
		}}
	if err := n.group(id).Propose(p); err != nil {
		o.calls, o.err = 1, err
	}
	return p, o
}

// read reads a key when the group has confirmed the read.
func (n *testNode) read(id shard.ID, key string) *outcome {
	n.requests++
	o := &outcome{}
	err := n.group(id).Read(&readRequest{done: func(m *testMachine, err error) {
		if o.calls++; o.calls > 1 {
			n.c.t.Errorf("read %s: confirmed %d times", key, o.calls)
		}
		if o.err = err; err == nil {
			o.value = m.get(key)
		}
	}})
	if err != nil {
		o.calls, o.err = 1, err
	}
	return o
}

// put proposes an operation to the leader until it is applied.
func (c *cluster) put(id shard.ID, op string) {
	c.t.Helper()
	for {
		o := c.waitLeader(id).propose(id, op)
		c.until("put "+op, o.done)
		if o.err == nil {
			return
		}
		if errors.Is(o.err, shard.ErrUndetermined) && c.lossPercent == 0 { // a leader that loses messages may resign
			c.t.Fatalf("put %s: %v", op, o.err)
		}
	}
}

func (c *cluster) mustRead(id shard.ID, key, want string) {
	c.t.Helper()
	for {
		o := c.waitLeader(id).read(id, key)
		c.until("read "+key, o.done)
		if o.err != nil {
			continue
		}
		if o.value != want {
			c.t.Errorf("read %s: %q, want %q", key, o.value, want)
		}
		return
	}
}

// change proposes a membership change to the leader.
func (c *cluster) change(id shard.ID, changes ...shard.Change) error {
	c.t.Helper()
	l := c.waitLeader(id)
	m := l.machine(id)
	var result error
	done := false
	l.group(id).ProposeMembership(m.leadership.Term, shard.MembershipChange{Shard: id, Epoch: m.state.Descriptor.Epoch, Changes: changes},
		func(err error) { result, done = err, true })
	c.until("membership change", func() bool { return done })
	return result
}

// mustChange is change for one that the leader has to accept at once.
func (c *cluster) mustChange(id shard.ID, changes ...shard.Change) {
	c.t.Helper()
	if err := c.change(id, changes...); err != nil {
		c.t.Fatal(err)
	}
}

// transfer asks the node's replica to hand its leadership over.
func (n *testNode) transfer(id shard.ID, target shard.ReplicaID) *outcome {
	o := &outcome{}
	n.group(id).TransferLeader(target, func(err error) { o.err = err; o.calls++ })
	return o
}

// converged reports whether all replicas of the leader's descriptor have applied the same
// entries.
func (c *cluster) converged(id shard.ID) bool {
	l := c.leader(id)
	if l == nil {
		return false
	}
	lm := l.machine(id)
	for _, r := range lm.state.Descriptor.Replicas {
		m := c.node(r.Node).machine(id)
		if m == nil || m.state == nil || m.installing || m.Applied() != lm.Applied() {
			return false
		}
	}
	return true
}

// mustAgree waits until all replicas have applied the same entries, and compares their contents.
func (c *cluster) mustAgree(id shard.ID) {
	c.t.Helper()
	c.until(fmt.Sprintf("shard %d converges", id), func() bool { return c.converged(id) })
	l := c.leader(id).machine(id)
	want := l.hash()
	for _, r := range l.state.Descriptor.Replicas {
		if got := c.node(r.Node).machine(id).hash(); got != want {
			c.t.Errorf("shard %d: node %d has content %x, the leader %x", id, r.Node, got, want)
		}
	}
}

// disconnect cuts both ways between two nodes.
func (c *cluster) disconnect(a, b shard.NodeID) {
	c.cut[[2]shard.NodeID{a, b}] = true
	c.cut[[2]shard.NodeID{b, a}] = true
}

// isolate cuts all connections of a node, and heal restores all connections.
func (c *cluster) isolate(id shard.NodeID) {
	for _, n := range c.nodes {
		c.disconnect(id, n.id)
	}
}

func (c *cluster) heal() { clear(c.cut) }

// loopTransport delivers each frame after one to two milliseconds, so frames overtake each other.
type loopTransport struct {
	n           *testNode
	incarnation uint64
}

func (t *loopTransport) reach(to shard.NodeID) (*Host, bool) {
	c := t.n.c
	if int(to) > len(c.nodes) || c.cut[[2]shard.NodeID{t.n.id, to}] || t.n.incarnation != t.incarnation {
		return nil, false
	}
	h := c.node(to).host
	return h, h != nil
}

// SendUrgent is Send: nothing queues.
func (t *loopTransport) SendUrgent(to shard.NodeID, size int, encode func([]byte) []byte) bool {
	return t.Send(to, size, encode)
}

func (t *loopTransport) Send(to shard.NodeID, size int, encode func([]byte) []byte) bool {
	c := t.n.c
	frame := encode(nil)
	if len(frame) > size {
		c.t.Errorf("a message of %d bytes was announced with %d", len(frame), size)
	}
	e, _, err := nextMessage(frame)
	if err != nil {
		c.t.Errorf("an own message does not decode: %v", err)
	}
	if m := t.n.machines[e.shard]; m != nil && m.removed && m.g.replica == e.from && e.isRaft() {
		c.t.Errorf("replica %d of shard %d was removed and sends %v", e.from, e.shard, e.msg.GetType())
	}
	if c.onSend != nil {
		c.onSend(t.n, &e)
	}
	if _, ok := t.reach(to); !ok {
		return false
	}
	if c.env.Uint64()%100 < c.lossPercent || c.filter != nil && !c.filter(t.n.id, to, &e) {
		return true
	}
	t.deliver(to, frame)
	if c.env.Uint64()%100 < c.duplicatePercent {
		t.deliver(to, frame)
	}
	return true
}

func (t *loopTransport) deliver(to shard.NodeID, frame []byte) {
	c := t.n.c
	delay := time.Millisecond + time.Duration(c.env.Uint64()%uint64(time.Millisecond))
	if c.env.Uint64()%100 < c.latePercent {
		delay = time.Duration(c.env.Uint64() % uint64(8*time.Second))
	}
	if c.instant {
		delay = 0
	}
	c.env.AfterFunc(delay, c.env.NewQueue(""), func() {
		if _, ok := t.reach(to); !ok {
			return
		}
		c.node(to).env.NewQueue("").Submit(func() { // a paused process does not read
			// What an earlier incarnation has sent arrives before the messages of the next one, or never.
			if h, ok := t.reach(to); ok {
				if err := h.Receive(t.n.id, frame); err != nil {
					c.t.Errorf("receive: %v", err)
				}
			}
		})
	})
}

// SendSnapshot opens the snapshot after queueDelay, and delivers it after snapshotDelay.
func (t *loopTransport) SendSnapshot(to shard.NodeID, open func() (OutgoingSnapshot, error), done func(error)) {
	c := t.n.c
	c.snapshotsSent++
	c.env.AfterFunc(time.Millisecond+c.queueDelay, c.env.NewQueue(""), func() {
		s, err := open()
		if err != nil {
			done(err)
			return
		}
		t.n.sources = append(t.n.sources, s.Chunks)
		if c.snapshotRate > 0 {
			paced := &pacedChunks{ChunkSource: s.Chunks}
			s.Chunks = paced
			paced.readAhead(c, func() { done(t.stream(to, s)) })
			return
		}
		c.env.AfterFunc(time.Millisecond+c.snapshotDelay, c.env.NewQueue(""), func() { done(t.stream(to, s)) })
	})
}

// pacedChunks are read at cluster.snapshotRate, and handed out afterwards.
type pacedChunks struct {
	ChunkSource
	read [][]byte
	end  error
}

func (p *pacedChunks) readAhead(c *cluster, done func()) {
	chunk, err := p.ChunkSource.Next()
	if p.end = err; err != nil {
		done()
		return
	}
	p.read = append(p.read, bytes.Clone(chunk))
	took := time.Duration(len(chunk)) * time.Second / time.Duration(c.snapshotRate)
	c.env.AfterFunc(took, c.env.NewQueue(""), func() { p.readAhead(c, done) })
}

func (p *pacedChunks) Next() (chunk []byte, err error) {
	if len(p.read) == 0 {
		return nil, p.end
	}
	chunk, p.read = p.read[0], p.read[1:]
	return chunk, nil
}

func (t *loopTransport) stream(to shard.NodeID, s OutgoingSnapshot) error {
	defer s.Chunks.Close()
	c := t.n.c
	h, ok := t.reach(to)
	if !ok {
		return errors.New("unreachable")
	}
	if e, _, _ := nextMessage(s.Header); c.filter != nil && !c.filter(t.n.id, to, &e) {
		return errors.New("filtered")
	}
	sink, err := h.ReceiveSnapshot(t.n.id, s.Header, s.Large)
	if err != nil {
		return err
	}
	for i := 0; ; i++ {
		chunk, err := s.Chunks.Next()
		if err == io.EOF {
			return sink.Finish()
		}
		if err == nil && c.breakStream != nil {
			err = c.breakStream(i)
		}
		if err == nil {
			err = sink.Add(append([]byte(nil), chunk...))
		}
		if err != nil {
			sink.Abort(err)
			return err
		}
	}
}
