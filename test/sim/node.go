package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/loglevel"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/raftgroup/transport/transporttest"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Node is a simulated node: a disk, and the incarnation that runs on it, if any. It does what
// package server does in production: it opens the store, gives it an identity, starts the node,
// and serves its address.
type Node struct {
	Name      string
	Address   string       // Name and a port
	ID        shard.NodeID // 0 until the store has an identity
	cluster   *Cluster
	disk      *Disk
	locality  shard.Locality
	clockRate int64 // in millionths; see exactClockRate
	lostDisk  bool  // it joins again, under a new ID
	staysDown bool  // until the end of the run

	electionTimeout time.Duration // 0: that of the cluster

	binary      clusterversion.Version // its newest version; see binaries.go
	seenMinimum clusterversion.Version // of its store, after its last step
	fromImage   bool                   // its disk is an image from another time
	outdated    bool                   // it runs on an earlier image of a lost disk, and is not among the cluster's nodes
	refusal     error                  // why the cluster has refused its last incarnation; nil: it has not

	incarnation    uint64 // the last durable one
	addressChanges int
	failure        atomic.Pointer[error]

	// These belong to the incarnation. A crash resets them.
	env     *Env
	engine  *storage.Engine
	peers   *transporttest.Memory
	book    *node.AddressBook
	witness *transport.Witness
	relays  *relays    // nil without Config.Relays
	node    *node.Node // nil while it is starting
	// initializer is set while the node waits for a cluster.
	initializer *join.Initializer
	streams     []*serverStream
	watchClient *workloadClient // may be of an earlier incarnation
}

// Up reports whether an incarnation runs. It may still be starting.
func (n *Node) Up() bool { return n.env != nil }

// Serving reports whether the node has started and serves clients and peers.
func (n *Node) Serving() bool { return n.node != nil }

// seesLeaderlessShard reports whether the node has a replica that knows no leader.
func (n *Node) seesLeaderlessShard() bool {
	return n.Serving() && slices.ContainsFunc(n.store().Replicas(), func(r *replica.Replica) bool { return r.Leadership().Leader == 0 })
}

func (n *Node) store() *replica.Store { return n.node.Store() }

// replicaOf returns the node's replica that covers a key, or nil.
func (n *Node) replicaOf(key []byte) *replica.Replica {
	for _, r := range n.store().Replicas() {
		if s, ok := r.State(); ok && s.Descriptor.Span.Contains(key) {
			return r
		}
	}
	return nil
}

func (n *Node) event(format string, args ...any) {
	n.cluster.trace.Event(n.cluster.loop.now, n.Name, format, args...)
}

func (n *Node) fail(what string, err error) {
	n.cluster.checker.Fail("%s: %s: %v", n.Name, what, err)
}

// Start starts an incarnation.
func (n *Node) Start() {
	n.env = n.cluster.loop.NewEnv(n.Name, n.clockRate)
	n.env.runStep = n.runStep
	n.failure.Store(nil)
	n.refusal = nil
	e, err := storage.Open(storage.Config{Dir: "store", FS: n.disk.FS(), MemoryBytes: 64 << 20, Env: n.env, NewestVersion: n.binary, InitialVersion: clusterversion.V1, Simulated: true, SyncsEarlyPerMille: n.cluster.syncsEarlyPerMille,
		SimulatedDiskWait: n.cluster.diskWait,
		Logger:            n.storeLogger(), Fatal: func(err error) { n.failure.CompareAndSwap(nil, &err) }})
	if err != nil {
		if n.refusal = err; !n.outdated {
			n.fail("opening the store", err)
		}
		n.env.Close()
		n.env = nil
		return
	}
	n.engine = e
	if !n.fromImage {
		n.cluster.checker.checkRecovered(n.ID, e)
		n.cluster.checker.checkPromises(n.Name, e)
	}
	n.cluster.checker.checkDisjoint(n.Name, e)
	n.event("starts after incarnation %d", n.incarnation)
	switch err := join.Resume(e, n.serve); {
	case err == nil:
	case !errors.Is(err, join.ErrNoIdentity):
		n.fail("resuming", err)
	case n.incarnation > 0:
		n.fail("resuming", errors.New("the identity was durable and is gone"))
	default:
		n.initIdentity()
	}
}

// initIdentity gives an empty store its identity. Every start of a node has the same --join list.
func (n *Node) initIdentity() {
	c := n.cluster
	if !c.bootstrap && !n.lostDisk {
		if err := n.writeInitialState(); err != nil {
			n.fail("writing the initial state", err)
		}
		return
	}
	list := c.addresses()
	byHand := n == c.nodes[0] && !n.lostDisk && !c.foundedByList
	if byHand {
		list = nil
	}
	n.initializer = join.NewInitializer(join.InitializerConfig{Env: n.env, Engine: n.engine, Peers: (*peerCalls)(n), Advertise: n.Address, Join: list,
		Member: n.member(), Standby: c.standby,
		Logger: c.logger(n.Name), Done: func(id storage.Identity, err error) {
			n.initializer = nil
			if errors.As(err, new(*shard.DeniedError)) && n.binary < c.checker.versions.minimum {
				n.endRefused(err)
				return
			}
			if err != nil {
				n.fail("waiting for a cluster", err)
				return
			}
			n.serve(id)
		}})
	if byHand {
		n.initializer.Init(len(c.descriptors)-1, func(_ storage.Identity, err error) {
			if err != nil {
				n.fail("init", err)
			}
		})
	}
}

// writeInitialState writes the initial state of a cluster that is not bootstrapped: replicas of
// the shards, and the records of the meta shard. Every node writes the same records.
func (n *Node) writeInitialState() error {
	c := n.cluster
	id := storage.Identity{Cluster: c.ID, Node: c.initialNodeID(n), Incarnation: 1}
	if err := errors.Join(n.engine.RaiseMinimum(c.firstVersion), n.engine.RaiseActive(c.firstVersion, func() {})); err != nil {
		return err
	}
	b := n.engine.NewBatch()
	b.PutIdentity(id)
	revisions := revision.InitialRecord()
	if c.standby {
		revisions.Role = standbykeeper.FirstRole
	}
	for i := range c.descriptors {
		d := c.descriptors[i]
		if r, here := d.ReplicaOn(id.Node); here {
			state := storage.ReplicaState{LastRevision: shard.InitialRevision, Descriptor: d}
			if d.ID != shard.MetaID {
				state.Role = revisions.Role
			}
			b.PutInitialReplica(r.ID, &state)
		}
	}
	if _, here := c.descriptors[0].ReplicaOn(id.Node); here {
		// IDs of later nodes continue after the last one.
		last := len(c.nodes) - 1
		for _, w := range catalog.BootstrapRecords(router.NodeRecord{ID: c.initialNodeID(c.nodes[last]), Address: c.nodes[last].Address}, c.descriptors) {
			b.PutUnversioned(w.Key, w.Value)
		}
		b.PutUnversioned(revision.RecordKey(), revisions.Encode())
		if c.standby {
			b.PutUnversioned(standbykeeper.RecordKey(), standbykeeper.FirstRecord())
		}
		if c.initialShards > 0 {
			r := catalog.InitialShardsRecord(c.initialShards)
			b.PutUnversioned(r.Key, r.Value)
		}
	}
	for _, other := range c.nodes {
		b.PutAddress(c.initialNodeID(other), storage.NodeAddress{Address: other.Address})
	}
	return n.engine.CommitSync(b, 0, func() { n.serve(id) })
}

// serve starts the node once its identity is durable.
func (n *Node) serve(id storage.Identity) {
	c := n.cluster
	if c.ID.IsZero() {
		c.checker.versions.found(n.engine.Gate().State().Minimum)
	}
	if n.ID == 0 {
		c.recordIdentity(n, id)
	}
	c.checker.checkStoreVersions(n)
	if id.Cluster != c.ID || id.Node != n.ID || id.Incarnation <= n.incarnation {
		c.checker.Fail("%s has identity %+v after incarnation %d of node %d", n.Name, id, n.incarnation, n.ID)
	}
	n.incarnation = id.Incarnation
	var err error
	if n.book, err = node.OpenAddressBook(n.engine); err != nil {
		n.fail("reading the address book", err)
		return
	}
	if n.peers, err = c.peers.Join(id.Node, id.Incarnation); err != nil {
		n.fail("joining the peers' network", err)
		return
	}
	if n.witness, err = transport.NewWitness(n.engine, n.env); err != nil {
		n.fail("reading the store's lineage", err)
		return
	}
	n.peers.SetGate(n.engine.Gate())
	n.peers.SetWitness(n.witness, n.refusedBy)
	started, err := node.New(node.Config{
		Identity: id, Env: n.env, Engine: n.engine, Addresses: n.book, Transport: &checkedTransport{n.peers, n}, Witness: n.witness,
		Dialer: &Dialer{net: c.net, name: n.Name, env: n.env, trusted: true, binary: n.binary}, Peers: (*peerCalls)(n), Advertise: n.Address, Join: c.addresses(), Version: "sim",
		Locality: n.locality, Member: n.member(), MemberCaller: (*peerCalls)(n), ProcessorTime: c.cpu.attach(n.env),
		Links: n.linksDialer(), Logger: c.logger(n.Name), Stop: n.stop, CommandVersion: commandVersion, IgnorePolicy: !c.hasPolicy,
		Raft: n.raftConfig(), AdvanceBoundBy: c.advanceBoundBy, FeedBytes: c.feedBytes, Counts: c.countConfig(n), Sweeps: c.sweeps, NamedLeaseKeysMax: c.namedLeaseKeysMax,
		UnixNow: func() uint64 { return 0 }, MayBeStandby: new(atomic.Bool),
		WallClock: func() time.Time { return time.Unix(1, 0) },
		// The scenarios drive restores and standbys themselves, also where a node would go on by itself.
		ContinueRestore: func() {}, ContinueStandby: func() {},
		// A simulated process has no metrics, history, log level or certificates.
		Gauges: func() []node.Gauge { return nil }, Probes: unobserved{}, SettingChanged: func(string, string) {},
		LogLevel: new(loglevel.Override), ExpiringCertificates: func() []*pb.ExpiringCertificate { return nil },
		UnprotectedFiles: func() []string { return nil },
		ExpiringClients:  func() []*pb.ExpiringClient { return nil },
		Certificates:     func() []*pb.PortCertificates { return nil },
		WrapMachine: func(g *raftgroup.Group, m raftgroup.Machine) raftgroup.Machine {
			if n.outdated { // it must reach nobody, so what it does by itself does not matter
				return m
			}
			if c.forced {
				return m
			}
			return c.checker.Observe(n, g, m)
		},
	})
	if err != nil {
		n.fail("starting the node", err)
		return
	}
	n.node = started
	n.event("serves as node %d, incarnation %d", id.Node, id.Incarnation)
}

// unobserved is a peers.ProbeObserver without metrics.
type unobserved struct{}

func (unobserved) ProbeSent(shard.NodeID, bool)              {}
func (unobserved) ProbeAnswered(shard.NodeID, time.Duration) {}

// serverHandshake returns the first frame that clients receive on a stream.
func (n *Node) serverHandshake() shard.ServerHandshake {
	id := n.node.Identity()
	return shard.ServerHandshake{Cluster: id.Cluster, Node: id.Node, Incarnation: id.Incarnation}
}

// clientInfo returns what a client needs to start.
func (n *Node) clientInfo() router.Info {
	meta, leader, _ := n.node.Meta()
	return router.Info{Cluster: n.cluster.ID, Node: n.ID, Meta: meta, MetaLeader: leader, Nodes: n.node.Addresses(),
		Active: n.node.ClusterVersions().Active}
}

// runStep runs a step, and crashes the node if its store has failed. In production the process
// ends then. What the step did after the failure is what a process may still do before it ends.
func (n *Node) runStep(queue string, step func()) {
	if f := n.disk.fs.fault.Load(); f != nil && queue == storageSyncQueue {
		f.syncing.Store(true)
		defer f.syncing.Store(false)
	}
	step()
	n.cluster.checker.noteRaise(n)
	n.cluster.checker.checkPolicyCopy(n)
	n.crashIfStoreFailed()
}

// storageSyncQueue is the queue whose steps wait for syncs.
const storageSyncQueue = "storage sync"

func (n *Node) crashIfStoreFailed() {
	err := n.failure.Load()
	if err == nil || !n.Up() {
		return
	}
	f := n.disk.fs.fault.Load()
	switch {
	case f != nil && f.failed.Load():
		n.event("its disk has failed: %v", f)
	case n.Name == n.cluster.checker.corruptNode:
		n.cluster.checker.corruptionsFound++
		n.event("its store has failed")
	default:
		n.fail("the store failed", *err)
	}
	n.Crash(false, 50*time.Millisecond)
	n.cluster.onDiskFailure(n)
}

// member returns the node's flags of etcd, or nil. They never change, as those of kubeadm.
func (n *Node) member() *etcdmember.Config {
	c := n.cluster
	if c.founders == 0 {
		return nil
	}
	own := slices.Index(c.nodes, n)
	m := &etcdmember.Config{Name: n.Name, PeerURLs: []string{"http://" + n.Address}, Remote: true,
		Existing: own >= c.founders}
	for i, listed := range c.nodes {
		if !m.Existing && i >= c.founders {
			break
		}
		m.InitialCluster = append(m.InitialCluster,
			etcdmember.Peer{Name: listed.Name, URLs: []string{"http://" + listed.Address}})
	}
	return m
}

// changeAddress gives the node another port.
func (n *Node) changeAddress() {
	n.addressChanges++
	n.Address = fmt.Sprintf("%s:%d", n.Name, firstPort+n.addressChanges)
	n.event("has the address %s now", n.Address)
}

// firstPort is the port of all nodes at first.
const firstPort = 7400

// loseDisk replaces the disk, and forgets the node's identity with it.
func (n *Node) loseDisk() {
	n.crashIfUp(false, 50*time.Millisecond)
	n.disk, n.ID, n.incarnation, n.lostDisk = newDisk(n.disk.key), 0, 0, true
}

// storeLogger returns the logger of the store. It is silent while the disk fails or is corrupt:
// Pebble retries from its own goroutines, an arbitrary number of times.
func (n *Node) storeLogger() *slog.Logger {
	if n.Name == n.cluster.checker.corruptNode {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(&storeHandler{n.cluster.logger(n.Name).Handler(), n})
}

type storeHandler struct {
	slog.Handler
	node *Node
}

func (h *storeHandler) Handle(ctx context.Context, r slog.Record) error {
	if h.node.disk.fs.fault.Load() != nil {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// Crash ends the incarnation at once. keepUnsynced: committed data that was not synced survives,
// as when only the process ends. Clients learn of the crash after up to resetDelayMax.
func (n *Node) Crash(keepUnsynced bool, resetDelayMax time.Duration) {
	n.event("crashes")
	n.cluster.checker.nodeCrashed(n.Name)
	if n.node != nil {
		n.cluster.comparedBeforeCrashes += n.store().Stats().ChecksSame
	}
	if !keepUnsynced {
		n.disk.DropUnsynced()
	}
	n.env.Close()
	n.cluster.net.nodeCrashed(n, resetDelayMax)
	if n.peers != nil {
		n.peers.Crash()
	}
	if n.engine != nil {
		n.closeEngine(n.engine)
	}
	if keepUnsynced {
		n.disk.KeepUnsynced()
	}
	n.env, n.engine, n.peers, n.node, n.initializer = nil, nil, nil, nil, nil
}

func (n *Node) crashIfUp(keepUnsynced bool, resetDelayMax time.Duration) {
	if n.Up() {
		n.Crash(keepUnsynced, resetDelayMax)
	}
}

// closeEngine closes the engine of a crashed incarnation, which ends Pebble's goroutines. What it
// writes has no effect after Disk.DropUnsynced. Iterators of discarded steps stay open; Pebble
// reports them with an error or a panic, which is expected.
func (n *Node) closeEngine(e *storage.Engine) {
	defer func() {
		if r := recover(); r != nil {
			n.event("the store of the crashed incarnation had iterators open")
		}
	}()
	closing := e.Close
	if n.failure.Load() != nil {
		closing = e.Abandon
	}
	if err := closing(); err != nil {
		n.event("closing the store of the crashed incarnation failed")
	}
}

// Sync syncs the store although nothing requested it.
func (n *Node) Sync() { n.syncThen(func() {}) }

// syncThen is Sync. done is called when it is complete, unless the node ends before.
func (n *Node) syncThen(done func()) {
	if n.engine == nil || n.ID == 0 {
		return
	}
	durable := n.cluster.checker.appliedIndexes(n.ID, n.engine)
	err := n.engine.CommitSync(n.engine.NewBatch(), 0, func() {
		n.cluster.checker.recordDurable(durable)
		done()
	})
	if err != nil && n.failure.Load() == nil {
		n.fail("sync", err)
	}
	n.crashIfStoreFailed()
}
