package node

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/access/refusals"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/loglevel"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/node/peers"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/ownwrites"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
	"github.com/kiloraft/kiloraft/shard/shardevent"
	"github.com/kiloraft/kiloraft/storage"
)

// A worker that waits for the disk takes a thread and no core. Cloud disks reach their rate with some dozens of reads
// in flight.
const (
	diskWorkersMin     = 256
	diskWorkersPerCore = 16
	maintenanceWorkers = 2
)

// requestTimeout bounds the requests of the node's router that name no timeout: those on behalf of etcd's clients. It is etcd's.
func (n *Node) requestTimeout() time.Duration {
	return n.cfg.Raft.electionTimeout().Extend(7 * time.Second)
}

// Config has all that a node needs. Of its functions, pointers and interfaces only Member, CommandVersion and
// WrapMachine may be nil. Zero numbers take their defaults.
type Config struct {
	Identity      storage.Identity // from package join
	Env           env.Env
	Engine        *storage.Engine    // closed by the caller, after the node
	Addresses     *AddressBook       // of the same store; may be shared with the transport
	Transport     Transport          // started by the node; closed by the caller, before the node
	Witness       *transport.Witness // the transport's; the node saves its marks
	Dialer        router.Dialer      // for the node's own router
	Peers         Peers
	Links         links.Dialer // sets the paths of Transport, Dialer and Peers
	Advertise     string       // address at which others reach this node
	HTTPAddress   string       // "": none
	EtcdURLs      []string     // that the port for etcd's clients advertises; none: there is no such port
	Join          []string     // more addresses at which the cluster may be found
	Version       string
	Locality      shard.Locality // region, zone and so on; "": unknown
	Logger        *slog.Logger
	ProcessorTime func() ProcessorTime
	Gauges        func() []Gauge // more metrics of the process
	Probes        peers.ProbeObserver
	UnixNow       func() uint64    // wall clock in seconds, for records that operators read
	WallClock     func() time.Time // dates the changes of users and roles, for a restore to a point in time
	// SettingChanged is told of each change of a setting that the node applies. It does not block.
	SettingChanged func(name, value string)
	// ContinueRestore is called every few seconds, from a step, while the node leads the meta shard and a restore is in a phase that
	// nodes can end by themselves.
	ContinueRestore func()
	// Stop ends the process, because the cluster refuses this store. It is called from a step,
	// perhaps more than once.
	Stop func(reason error)
	// Member is optional. It makes the node a member in etcd's sense (Members).
	Member       *etcdmember.Config
	MemberCaller MemberCaller
	// InitAlone says that the node founds a cluster whenever its store is empty; see Members.Called.
	InitAlone bool
	// Raft configures the host. Zero fields take its defaults.
	Raft RaftConfig
	// Cores is the number of cores that the pools are sized for; 0: two.
	Cores int
	// AdvanceBoundBy is revision.OracleConfig.AdvanceBy.
	AdvanceBoundBy uint64
	// FeedBytes is feed.Config.MemoryBytes.
	FeedBytes int
	// SubscriptionBytes is feed.Config.SubscriptionBytes.
	SubscriptionBytes int64
	// NamedLeaseKeysMax is lessor.Config.NamedKeysMax.
	NamedLeaseKeysMax int
	// RowCacheBytes is replica.Config.RowCacheBytes.
	RowCacheBytes int64
	// Counts is replica.Config.Counts.
	Counts replica.CountConfig
	// Sweeps is replica.Config.Sweeps.
	Sweeps replica.SweepConfig
	// WriteBytesMax is replica.Config.WriteBytesMax.
	WriteBytesMax int64
	// RaftQueueBytesMax is raftgroup.Config.ProposalBytesMax and IncomingBytesMax.
	RaftQueueBytesMax int64
	// CommandVersion is replica.Config.CommandVersion.
	CommandVersion func(shard.Command) clusterversion.Version
	// WrapMachine, if it is not nil, wraps each replica's state machine. A simulation observes the
	// replicas that way.
	WrapMachine func(*raftgroup.Group, raftgroup.Machine) raftgroup.Machine
	// IgnorePolicy keeps the node from reading users and roles by itself. It is for simulations that have none.
	IgnorePolicy bool
	// MayBeStandby is kept true while the node has a sign that the cluster does not serve.
	MayBeStandby *atomic.Bool
	// ContinueStandby is like ContinueRestore, for the record of a standby.
	ContinueStandby func()
	// LogLevel follows the setting log.level.
	LogLevel *loglevel.Override
	// ExpiringCertificates returns the certificates that are due for a warning.
	ExpiringCertificates func() []*pb.ExpiringCertificate
	// ExpiringClients is the same for the certificates of connected clients.
	ExpiringClients func() []*pb.ExpiringClient
	// UnprotectedFiles returns the paths of kept data that the key of an encrypted store does not protect.
	UnprotectedFiles func() []string
	// Certificates returns all certificates of the node's ports.
	Certificates func() []*pb.PortCertificates
}

// RaftConfig is the part of raftgroup.Config that a node passes on.
type RaftConfig struct {
	Workers        int
	Tick           time.Duration
	ElectionTicks  int
	HeartbeatTicks int
	LogBytesMax    int64
	CrowdedGroups  int
	// SupportDuration is how long a silent node keeps its leaders if it is overloaded.
	SupportDuration time.Duration
	// ElectionTimeout is how long a silent node keeps its leaders at least. Nodes may have different values.
	// Default 1 s. With Config.Member, more than 1.5 s apply only to the meta shard's leader, as in etcd.
	ElectionTimeout time.Duration
}

func (c *RaftConfig) electionTimeout() retry.ElectionTimeout {
	return retry.ElectionTimeout(c.ElectionTimeout)
}

// Transport carries raft messages. It delivers nothing before Start.
type Transport interface {
	raftgroup.Transport
	Start(r raftgroup.Receiver)
	SetSnapshotRate(bytesPerSecond int64)
	// RefuseOlder ends the connections of nodes that the engine's gate does not admit any more.
	RefuseOlder()
	Stats() transport.Stats
	// TrafficTo returns what the transport has had for one node.
	TrafficTo(node shard.NodeID) linkprobe.Traffic
}

// Peers calls other nodes. Calls return at once. done is called exactly once, from any
// goroutine.
type Peers interface {
	Introduce(address string, timeout time.Duration, done func(join.Introduction, error))
	Report(address string, q ReportQuery, timeout time.Duration, done func(*pb.NodeReportResponse, error))
	ChangeMembership(address string, m shard.MembershipChange, timeout time.Duration, done func(shard.Descriptor, error))
	SplitShard(address string, q shard.SplitRequest, timeout time.Duration, done func(after []shard.Descriptor, err error))
	TransferLeadership(address string, id shard.ID, target shard.ReplicaID, timeout time.Duration, done func(error))
	RefreshPolicy(address string, cluster shard.ClusterID, id shard.NodeID, timeout time.Duration, done func(error))
}

// Node is one running node. Its methods are safe for concurrent use and do not block.
type Node struct {
	cfg              Config
	log              *slog.Logger
	started          time.Duration
	nonce            atomic.Uint64 // the StartNonce of its record, or 0 during New
	queue            env.Queue     // of the node's maintenance
	diskQueue        env.Queue     // of the looks at the disk, which may hang
	handOverQueue    env.Queue     // of hand-overs; no step on it waits for the disk
	addresses        *AddressBook
	store            *replica.Store
	host             *raftgroup.Host
	calls            atomic.Pointer[rollcall.Caller] // the host's, for the router, which runs before there is a host
	router           *router.Router
	routers          routerSet
	directoryUpdater *driver.DirectoryUpdater
	shardEvents      *driver.EventWriter[shardevent.Event]
	clusterEvents    *driver.EventWriter[catalog.ClusterEvent]
	oracle           *revision.Oracle
	revisions        *revision.Client
	cutoffs          *revision.CutoffKeeper
	lessor           *lessor.Lessor
	leases           *lessor.Client
	driver           *driver.Driver
	arbiter          *Arbiter
	prober           *peers.Prober
	roundTrip        retry.RoundTrip // as the prober has measured it
	paths            *peers.Paths
	maintenance      maintenance
	standing         standing
	catchUp          CatchUp
	partition        partition
	incidents        *incident.Log
	etcdURLs         etcdURLs
	versions         versionFollower
	founding         *Founding
	members          *Members
	policy           *PolicyCopy
	limits           *LimitsCopy
	rates            *ratelimit.Limiter
	refusals         *refusals.Log
	overload         overload.Monitor
	disks            disks
	quotas           quotas
	processors       processors
	backup           atomic.Pointer[catalog.BackupState] // as last read; nil before
	stopping         atomic.Bool                         // HandOver was called
}

// New wires a node and starts all replicas of its store. The node registers with the
// cluster as soon as the meta shard answers.
func New(cfg Config) (*Node, error) {
	require.Fields(cfg, "Member", "CommandVersion", "WrapMachine")
	if active := cfg.Engine.Gate().State().Active; active < clusterversion.Oldest {
		return nil, fmt.Errorf("the store is at cluster version %d, and was not migrated to %d", active, clusterversion.Oldest)
	}
	n := &Node{cfg: cfg, log: cfg.Logger, started: cfg.Env.Now(), queue: cfg.Env.NewQueue("node"), addresses: cfg.Addresses}
	n.refusals = refusals.NewLog(cfg.Env.Now)
	n.overload.Now = env.Stopwatch(cfg.Env)
	n.overload.WorkersBusy = func() []time.Duration { return n.host.WorkersBusy() }
	n.overload.CPUScarcity = func() float64 { return cpuScarcity(n.processors.current()) }
	n.diskQueue, n.handOverQueue = cfg.Env.NewQueue("disk"), cfg.Env.NewQueue("hand-over")
	self := storage.NodeAddress{Address: cfg.Advertise, Incarnation: cfg.Identity.Incarnation}
	if _, err := n.addresses.Learn(map[shard.NodeID]storage.NodeAddress{cfg.Identity.Node: self}); err != nil {
		return nil, err
	}
	n.standing.init(n)
	n.catchUp.node, n.partition.node, n.incidents = n, n, newIncidentLog(n)
	n.etcdURLs.init(n)
	versions := cfg.Engine.Gate().State()
	n.versions.reported.Store(&versions)
	n.prober = peers.NewProber(peers.ProberConfig{Now: cfg.Env.Now, Send: (*datagramSender)(n).SendDatagram,
		TrafficTo: cfg.Transport.TrafficTo, Observer: cfg.Probes})
	n.paths = peers.NewPaths(links.Config{Node: cfg.Identity.Node, Locality: cfg.Locality, Env: cfg.Env, Queue: n.queue,
		Dialer: cfg.Links, Logger: cfg.Logger})
	ownWrites := new(ownwrites.Log)
	heardPolicy := policyseq.NewHeard(func() { n.policy.queue.Submit(n.policy.catchUp) })
	n.router = router.New(router.Config{
		Env: cfg.Env, Dialer: cfg.Dialer, Endpoints: n.endpoints(), Cluster: cfg.Identity.Cluster, Logger: cfg.Logger,
		Timeout: n.requestTimeout(), DirectOnly: true,
		RestoringIsFinal: true, RoundTrip: &n.roundTrip, LocalReplica: n.localReplica, OwnWrites: ownWrites,
		OnCongestion: n.overload.NoteCongestion, HeardPolicy: heardPolicy, Voucher: n.voucherFor,
	})
	n.routers.add(n.router)
	n.addresses.OnChange(func(addresses map[shard.NodeID]string) {
		n.routers.each(func(r *router.Router) { r.AddNodeAddresses(addresses) })
	})
	n.maintenance.catalog = catalog.New(n.router, cfg.Env, n.queue)
	n.maintenance.polls = catalog.New(poller{n.router}, cfg.Env, n.queue)
	var err error
	if n.founding, err = newFounding(n); err != nil {
		return nil, err
	}
	if n.members, err = newMembers(n); err != nil {
		return nil, err
	}
	if n.policy, err = newPolicyCopy(n, heardPolicy); err != nil {
		return nil, err
	}
	if n.limits, err = newLimitsCopy(n); err != nil {
		return nil, err
	}
	if n.arbiter, err = newArbiter(&cfg, n.queue); err != nil {
		return nil, err
	}
	n.rates = newRates(n)
	n.directoryUpdater = driver.NewDirectoryUpdater(driver.DirectoryUpdaterConfig{Node: cfg.Identity.Node, Env: cfg.Env, Directory: n.maintenance.catalog, Logger: cfg.Logger})
	n.shardEvents = newEventWriter(n, catalog.ShardEvents, n.StoresShardEvents)
	n.clusterEvents = newEventWriter(n, catalog.ClusterEvents, n.StoresClusterEvents)
	n.driver = driver.New(driver.Config{Env: cfg.Env, Cluster: (*driverCluster)(n), Records: n.maintenance.catalog, Logger: cfg.Logger, UnixNow: cfg.UnixNow,
		Roster: n.maintenance.catalog, Home: n.maintenance.catalog, Polls: n.maintenance.polls,
		Crossings: n.maintenance.catalog, Report: n.addClusterEvent})
	// The oracle reads n.store, which is set before the first allocation.
	roleChanges := new(atomic.Uint64)
	n.oracle = revision.NewOracle(revision.OracleConfig{Meta: func() (revision.Meta, bool) { return revision.MetaIn(n.store) }, Now: cfg.Env.Now, AdvanceBy: cfg.AdvanceBoundBy,
		RoleChanges: roleChanges})
	n.revisions = revision.NewClient(revision.ClientConfig{Env: cfg.Env, Queue: cfg.Env.NewQueue("revisions"), KV: n.router, Oracle: n.oracle, Datagrams: (*datagramSender)(n),
		MetaLeader: n.otherMetaLeader, RoundTrip: &n.roundTrip, ElectionTimeout: cfg.Raft.electionTimeout(),
		RollCalls: n.rollCalls})
	n.cutoffs = revision.NewCutoffKeeper(n.oracle, n.router)
	n.cutoffs.ElectionTimeout = cfg.Raft.electionTimeout()
	n.cutoffs.Presume(cfg.Engine)
	n.lessor = lessor.New(lessor.Config{Env: cfg.Env, Gate: n.gate(), Meta: func() (lessor.Meta, bool) { return lessor.MetaIn(n.store) }, KV: n.router, Nodes: n.addresses.Nodes, Logger: cfg.Logger,
		BeforeEnd: n.oracle.NoteLeaseEnd, Policy: n.policy.viewOfMetaLeader, Restore: n.appliedRestorePhase, NamedKeysMax: cfg.NamedLeaseKeysMax,
		Standby: func() bool { return isStandby(cfg.Engine) }, RoleChanges: roleChanges,
		ElectionTimeout: func() time.Duration { return n.host.ElectionTimeout() }, OutageEndedAt: n.metaOutageEndedAt,
		Newest: n.oracle.Newest, NewestVouched: n.oracle.NewestVouched})
	n.leases = lessor.NewRememberingClient(n.router, n.revisions)
	n.leases.ElectionTimeout = cfg.Raft.electionTimeout()
	cores := max(cfg.Cores, 2)
	diskWorkers := max(diskWorkersMin, diskWorkersPerCore*cores)
	n.store = replica.NewStore(replica.Config{
		Node: cfg.Identity.Node, Incarnation: cfg.Identity.Incarnation, Env: cfg.Env, Engine: cfg.Engine, Revisions: n.revisions, Shards: n.router, Router: n.router, Oracle: n.cutoffs, Cutoffs: n.cutoffs.Known,
		DiskPool: cfg.Env.NewPool("reads", diskWorkers), Address: n.addresses.Lookup, FeedBytes: cfg.FeedBytes, RowCacheBytes: cfg.RowCacheBytes,
		DiskWorkers: diskWorkers, ReadConcurrency: cores, MayBeStandby: cfg.MayBeStandby,
		MaintenancePool: cfg.Env.NewPool("maintenance", maintenanceWorkers),
		ScanPool:        cfg.Env.NewPool("scans", cores), Counts: cfg.Counts, Sweeps: cfg.Sweeps, Rates: n.rates, WriteBytesMax: cfg.WriteBytesMax,
		ChecksLeaseRights: n.checksLeaseRights, LeaseRights: n.leases,
		Lessor: n.lessor, Leases: n.leases, LeasesKnownAlive: n.leases.KnownAlive, MetaRecovered: n.metaRecovered, CommandVersion: cfg.CommandVersion,
		DescriptorChanged: n.descriptorChanged, LeaderChanged: n.leaderChanged, ShardChanged: n.shardEvents.Add,
		RoundTrip: &n.roundTrip, Logger: cfg.Logger,
		SendDatagram: (*datagramSender)(n).SendDatagram, RoutedRevision: n.router.NewestRevision, OwnWrites: ownWrites,
		Quarantine: n.arbiter.spans, UnixNow: cfg.UnixNow, Overload: &n.overload,
		Vouch:       n.vouch,
		HeardPolicy: heardPolicy, MetaWritten: n.metaWritten, SubscriptionBytes: cfg.SubscriptionBytes,
	})
	n.arbiter.store, n.arbiter.askOthers = n.store, n.reportsOfOthers
	n.disks = newDisks(n)
	n.quotas.init(n)
	settings := &settingsReader{version: n.metaVersion, list: n.listSettings}
	moves := &movePacer{now: cfg.Env.Now, requests: n.store.RequestsSeen, processors: n.processors.current,
		restAfter: n.store.RestAfter, needsRepair: n.needsRepair}
	parts := tunables{n.store, &n.disks, pacedTransport{cfg.Transport, moves}, n.driver, n.policy, &n.overload,
		func(t rollcall.Trust) { n.rollCalls().SetTrust(t) }, cfg.LogLevel, cfg.SettingChanged}
	n.maintenance.settings = newSettings(parts, settings.changed, n.periodically, cfg.Logger)
	host, err := raftgroup.NewHost(raftgroup.Config{
		Node: cfg.Identity.Node, Incarnation: cfg.Identity.Incarnation, Env: cfg.Env, Engine: cfg.Engine, Transport: cfg.Transport,
		Logger:     incident.WithPeerAddresses(cfg.Logger, n.addresses.Lookup),
		NewMachine: n.newMachine, ReserveSpan: n.store.ReserveSpan, Pinned: n.store.Pinned, Covers: n.store.Covers, OnDatagram: n.receiveDatagram, Nodes: n.addresses.Nodes,
		Spares:     n.store.Disks().Spares,
		Withholds:  n.arbiter.spans.Holds,
		Quarantine: n.arbiter.spans, SnapshotBytes: n.snapshotBytes,
		OnForgotten: n.forgotten, Workers: cfg.Raft.Workers, Tick: cfg.Raft.Tick, ElectionTicks: cfg.Raft.ElectionTicks,
		HeartbeatTicks: cfg.Raft.HeartbeatTicks, LogBytesMax: cfg.Raft.LogBytesMax, SupportDuration: cfg.Raft.SupportDuration,
		ProposalBytesMax: cfg.RaftQueueBytesMax, IncomingBytesMax: cfg.RaftQueueBytesMax, RoundTrip: &n.roundTrip,
		CrowdedGroups: cfg.Raft.CrowdedGroups, ShardBytes: n.shardBytes, SnapshotRest: moves.rest,
		ElectionTimeout: cfg.Raft.ElectionTimeout, RequestsSeen: n.requestsSeen, OnUnreachable: n.nodesUnreachable,
		WaitsOnlyForMetaLeader: cfg.Member != nil, NewestRevision: n.newestRevision,
	})
	if err != nil {
		return nil, err
	}
	n.host = host
	n.calls.Store(host.RollCalls())
	n.processors = processors{now: cfg.Env.Now, time: cfg.ProcessorTime, busy: host.WorkersBusy}
	// All replicas are loaded before the first message arrives. A message for a replica
	// that is not loaded would create it without its state.
	if err := n.host.Load(); err != nil {
		return nil, err
	}
	n.standing.expectContact(cfg.Env.Now())
	n.policy.connect(cfg.Transport)
	cfg.Transport.Start(host)
	n.startMaintenance()
	return n, nil
}

// leaderChanged keeps the node's own requests from a shard's old leader. If that node is slow, each request may time out
// before its answer names the new leader.
func (n *Node) leaderChanged(id shard.ID, l raftgroup.Leadership) {
	leader := router.Leader{Replica: l.Leader, Node: l.Node}
	n.routers.each(func(r *router.Router) { r.LeaderChanged(id, leader, l.Term) })
	if id == shard.MetaID {
		n.revisions.MetaLeaderChanged(l.Leader)
		n.lessor.MetaLeaderChanged()
		n.incidents.MetaLeader(l.Node, l.Term)
	}
}

// rollCalls must not be called before n.host is set.
func (n *Node) rollCalls() *rollcall.Caller { return n.host.RollCalls() }

// vouch is replica.Config.Vouch and router.Config.Vouch.
func (n *Node) vouch(target shard.NodeID) {
	if target != n.cfg.Identity.Node {
		n.rollCalls().Vouch(target)
	}
}

// voucherFor is router.Config.Voucher.
func (n *Node) voucherFor(target shard.NodeID) shard.Voucher {
	calls, self := n.calls.Load(), n.cfg.Identity.Node
	if calls == nil || target == self {
		return shard.Voucher{}
	}
	return shard.Voucher{Node: self, Epoch: calls.Voucher(target)}
}

// newestRevision is raftgroup.Config.NewestRevision.
func (n *Node) newestRevision() shard.Revision {
	return max(n.store.NewestRevision(), n.router.NewestRevision(), n.oracle.Taken())
}

// requestsSeen is raftgroup.Config.RequestsSeen. Clients that only keep leases alive need a quick failover, too.
func (n *Node) requestsSeen() uint64 { return n.store.RequestsSeen() + n.lessor.Stats().KeepAlives }

// nodesUnreachable tells the node's own routers, and those of its clients, whose leaders are being replaced.
func (n *Node) nodesUnreachable(nodes []shard.NodeID) {
	n.routers.each(func(r *router.Router) { r.NodesUnreachable(nodes) })
	n.handOverQueue.Submit(n.store.NotifyStreams)
}

// otherMetaLeader returns the node that the router takes for the meta shard's leader, or 0 if that is none or this one.
func (n *Node) otherMetaLeader() shard.NodeID {
	if leader, _ := n.router.MetaLeader(); leader != n.cfg.Identity.Node {
		return leader
	}
	return 0
}

func (n *Node) metaOutageEndedAt() time.Duration {
	if r, here := n.store.Replica(shard.MetaID); here {
		return r.Group().OutageEndedAt()
	}
	return 0
}

func (n *Node) metaRecovered() bool {
	d, _, _ := n.Meta()
	return d.WasRecovered()
}

func (n *Node) newMachine(g *raftgroup.Group, state *storage.ReplicaState) (raftgroup.Machine, error) {
	m, err := n.store.NewMachine(g, state)
	if err != nil || n.cfg.WrapMachine == nil {
		return m, err
	}
	return n.cfg.WrapMachine(g, m), nil
}

// endpoints returns the addresses that the node's own router starts with: its own first.
func (n *Node) endpoints() []string {
	out := []string{n.cfg.Advertise}
	known := n.addresses.Addresses()
	for _, id := range sortedNodes(known) {
		if known[id] != n.cfg.Advertise {
			out = append(out, known[id])
		}
	}
	for _, address := range n.cfg.Join {
		if !slices.Contains(out, address) {
			out = append(out, address)
		}
	}
	return out
}

// Close stops the node. Waiting requests end with errors. The caller closes the
// transport before, and the environment and the engine afterwards.
func (n *Node) Close() {
	n.stopMaintenance()
	n.driver.Stop(math.MaxUint64)
	n.directoryUpdater.Close()
	n.shardEvents.Close()
	n.clusterEvents.Close()
	n.lessor.Close()
	n.routers.close()
	n.store.Close()
	n.host.Close()
}

// Identity returns the node's identity in the cluster.
func (n *Node) Identity() storage.Identity { return n.cfg.Identity }

// Founding returns what says whether a new cluster may serve clients.
func (n *Node) Founding() *Founding { return n.founding }

// Store returns the replicas of this node, which execute the requests of client streams.
func (n *Node) Store() *replica.Store { return n.store }

// Host returns the host of the node's raft groups.
func (n *Node) Host() *raftgroup.Host { return n.host }

// Revisions returns what allocates revisions for the node's leaders.
func (n *Node) Revisions() replica.RevisionClient { return n.revisions }

// AskNewestRevision asks the oracle like a leader of this node does, which often needs no roll call. A standby
// refuses with ErrStandby. done is called once.
func (n *Node) AskNewestRevision(done func(shard.Revision, error)) {
	n.revisions.Newest(func(newest shard.Revision, err error) {
		if err != nil {
			done(0, err)
			return
		}
		n.router.ObserveRevision(newest) // so that no leader asks whether it was allocated
		done(newest, nil)
	})
}

// RoundTrip returns the measured round-trip time to the farthest node.
func (n *Node) RoundTrip() *retry.RoundTrip { return &n.roundTrip }

// localReplica is router.Config.LocalReplica. Nothing reads at a revision before n.store is set.
func (n *Node) localReplica(key []byte, reverse bool, at shard.Revision) (shard.ReplicaID, *shard.Descriptor) {
	return n.store.LocalReader().Serving(key, reverse, at)
}

// Router returns the node's own router to the cluster.
func (n *Node) Router() *router.Router { return n.router }

// ReadCutoffs calls done once, with the compactions that somebody has asked for.
func (n *Node) ReadCutoffs(done func(replica.Cutoffs, error)) { n.cutoffs.Read(done) }

// Addresses returns the last known address of each node.
func (n *Node) Addresses() map[shard.NodeID]string { return n.addresses.Addresses() }

// Introduce returns what the node says about itself.
func (n *Node) Introduce() join.Introduction {
	return join.Introduction{Cluster: n.cfg.Identity.Cluster, Node: n.cfg.Identity.Node, Nodes: n.addresses.All(), Newest: n.gate().State().Newest}
}

// AddressesVersion returns a number that grows with every change of Addresses.
func (n *Node) AddressesVersion() uint64 { return n.addresses.Version() }

// Address returns the last known address of a node, or "".
func (n *Node) Address(id shard.NodeID) string { return n.addresses.Lookup(id) }

// learn stores addresses that another node reported.
func (n *Node) learn(addresses map[shard.NodeID]storage.NodeAddress) {
	if _, err := n.addresses.Learn(addresses); err != nil {
		n.log.Error("failed to save peer addresses", "err", err)
	}
}

// Meta returns the descriptor of the meta shard and the node that leads it (0: unknown).
// The source is this node's own replica, if it has one, or else its router.
func (n *Node) Meta() (d shard.Descriptor, leader shard.NodeID, ok bool) {
	if r, here := n.store.Replica(shard.MetaID); here {
		if state, initialized := r.State(); initialized {
			return state.Descriptor, r.Leadership().Node, true
		}
	}
	return n.router.Meta()
}

// MetaLeader returns the node that leads the meta shard (0: unknown), and its term. The source is that of Meta.
func (n *Node) MetaLeader() (leader shard.NodeID, term uint64) {
	if r, here := n.store.Replica(shard.MetaID); here {
		l := r.Leadership()
		return l.Node, l.Term
	}
	return n.router.MetaLeader()
}
