package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/admin"
	"github.com/kiloraft/kiloraft/admin/history"
	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/etcdapi"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/internal/loglevel"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/rpc/gateway"
	"github.com/kiloraft/kiloraft/rpc/listener"
	"github.com/kiloraft/kiloraft/rpc/tracing"
	"github.com/kiloraft/kiloraft/server/internal/rejoin"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Run runs a node until ctx ends, and returns nil then. It returns an error if the
// configuration is invalid, if the store belongs to another cluster or is in use, or if the
// cluster refuses the node. A failed write or sync ends the process; see Config.StoreFailed.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.check(); err != nil {
		return err
	}
	err := runNode(ctx, cfg)
	if !cfg.hasDataDir() || cfg.EtcdFiles != nil || !rejoin.IsRefusal(err) {
		return err
	}
	if err := giveUpStore(ctx, cfg, err); err != nil {
		return err
	}
	return runNode(ctx, cfg) // only once, so that a disk that damages every store ends the process
}

func runNode(ctx context.Context, cfg Config) (err error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	logLevel := new(loglevel.Override)
	cfg.Logger = logLevel.Wrap(cfg.Logger)
	s := &server{cfg: cfg, log: cfg.Logger, logLevel: logLevel, stop: stop, metrics: newMetrics(), limitMetrics: prometheus.NewRegistry(), signals: newStopSignals()}
	defer s.close()
	if err := s.openAudit(); err != nil {
		return err
	}
	if s.spans, err = tracing.Start(cfg.Tracing, s.log); err != nil {
		return err
	}
	if err := s.bind(); err != nil {
		return err
	}
	if cfg.Bound != nil {
		cfg.Bound(s.advertise)
	}
	s.startHTTP()
	if cfg.StartProgress != nil {
		var reporter sync.WaitGroup
		reporting, cancel := context.WithCancel(ctx)
		reporter.Go(func() { s.reportStart(reporting) })
		defer reporter.Wait()
		defer cancel()
	}
	if err := s.checkEtcdFiles(ctx); err != nil {
		return err
	}
	s.links = newPeerDialer(s.security.credentials(), cfg.localAddr(), s.log)
	s.peers = s.security.newPeerClient(s.links.option(), namingCluster(&s.identity.Cluster))
	if err := s.openStore(ctx); err != nil {
		return err
	}
	if err := obeyForceFlag(ctx, s); err != nil {
		return err
	}
	if err := s.migrateStore(ctx); err != nil {
		return err
	}
	if err := s.identify(ctx); err != nil {
		return err
	}
	if err := s.startNode(ctx); err != nil {
		return err
	}
	s.log.Info("serving requests", "address", s.advertise, "http", s.cfg.HTTP, "locality", s.cfg.Locality, "console", loggedConsole(s))
	s.logRefusingNodes()
	if cfg.Ready != nil && cfg.Member == nil {
		cfg.Ready(s.identity)
	}
	if err := s.serve(ctx); err != nil {
		return err
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return nil
}

// server is a running process. Its fields are set in the order of the calls in runNode.
type server struct {
	cfg      Config
	log      *slog.Logger
	logLevel *loglevel.Override // of log
	stop     context.CancelCauseFunc

	audit *audit.Log
	spans *tracing.Exporter // nil: none

	tablesOpenMax int
	connections   *listener.Connections
	security      *security
	listener      *listener.Port
	httpListener  *listener.Port
	advertise     string
	etcdPort      *etcdPort // nil: none

	http         httpServers
	gateway      *gateway.Gateway // has its services once health has the node
	console      consoleServices
	health       health
	metrics      *prometheus.Registry
	limitMetrics *prometheus.Registry // those that name tenants
	probes       *probeMetrics
	signals      *stopSignals
	admin        atomic.Pointer[admin.Service] // nil until the node serves
	standby      standbyState
	calls        openCalls

	env      *prod.Env
	engine   *storage.Engine
	identity storage.Identity

	witness   *transport.Witness
	transport *transport.TCP
	links     *peerDialer // of all connections to other nodes
	peers     *peerClient
	dialer    *nodeDialer // of the node's own router
	node      *node.Node
	etcd      *etcdapi.Server
	control   *rpc.Control
	callers   *calls.Recorder
	recorder  *history.Recorder
	journal   *history.Journal
	history   *history.Service
}

// identify determines the store's identity: the next incarnation of the one that it has, or what
// initialize gives it.
func (s *server) identify(ctx context.Context) error {
	// This check runs before the next incarnation is written.
	if known, ok, err := s.engine.Identity(); err == nil && ok {
		book, err := node.OpenAddressBook(s.engine)
		if err != nil {
			return err
		}
		others := addressesToCheck(s.cfg.Join, book.All(), s.advertise)
		if err := sameCluster(s.peers, s.cfg.Store, known.Cluster, others); err != nil {
			return err
		}
	}
	id, err := await.Result(ctx, func(done func(storage.Identity, error)) {
		if err := join.Resume(s.engine, func(id storage.Identity) { done(id, nil) }); err != nil {
			done(storage.Identity{}, err)
		}
	})
	if errors.Is(err, join.ErrNoIdentity) {
		id, err = s.initialize(ctx)
	}
	if err != nil {
		return err
	}
	s.identity, s.links.cluster = id, id.Cluster
	s.audit.SetNode(id.Node)
	s.log.Info("the store is open", "cluster", id.Cluster, "node", id.Node, "starts", id.Incarnation)
	return nil
}

func (s *server) startNode(ctx context.Context) error {
	addresses, err := node.OpenAddressBook(s.engine)
	if err != nil {
		return err
	}
	if s.witness, err = transport.NewWitness(s.engine, s.env); err != nil {
		return fmt.Errorf("store %s: %w", s.cfg.Store, err)
	}
	if s.transport, err = s.newTransport(addresses); err != nil {
		return err
	}
	s.dialer = newNodeDialer(s, router.NewGRPCDialer(s.security.credentials(), grpc.WithStreamInterceptor(asNode), s.links.option()))
	s.probes = newProbeMetrics(s.identity.Cluster, s.engine.Gate())
	s.journal = history.NewJournal(s.env.Now, s.identity.Node, s.identity.Incarnation)
	budget := s.cfg.budget()
	s.node, err = node.New(node.Config{
		Identity: s.identity, Env: s.env, Engine: s.engine, Addresses: addresses, Transport: s.transport, Witness: s.witness,
		Member: s.cfg.Member, MemberCaller: s.peers, InitAlone: s.cfg.InitAlone,
		Dialer: s.dialer, Peers: s.peers, Links: s.links, ContinueRestore: s.continueRestore,
		ContinueStandby: s.standby.resume, MayBeStandby: &s.standby.hint,
		Advertise: s.advertise, HTTPAddress: s.cfg.HTTP, EtcdURLs: s.etcdPort.advertised(), Version: s.cfg.Version, Locality: s.cfg.Locality, Logger: s.log,
		ProcessorTime: processorTime, Gauges: s.gauges, Probes: s.probes, Stop: s.stop, Raft: s.cfg.Raft,
		Cores: runtime.GOMAXPROCS(0), WallClock: time.Now,
		Join: s.cfg.Join, UnixNow: unixNow, RowCacheBytes: budget.RowCache, WriteBytesMax: budget.Writes, RaftQueueBytesMax: budget.RaftQueue,
		SettingChanged: s.journal.SettingChanged, LogLevel: s.logLevel, ExpiringCertificates: s.expiringCertificates,
		Counts: replica.CountConfig{Bytes: budget.CountIndex}, Sweeps: replica.SweepConfig{StepsMax: sweepStepsMax(), RestFactor: sweepRestFactor},
		UnprotectedFiles:  s.unprotectedFiles,
		SubscriptionBytes: budget.Subscriptions, ExpiringClients: s.expiringClients, Certificates: s.describeCertificates,
	})
	if errors.Is(err, raftgroup.ErrRaftPanicked) || errors.Is(err, shard.ErrMalformed) {
		err = recovery.WithReplaceAdvice(fmt.Errorf("%w: %w", storage.ErrDamaged, err), s.cfg.replaceAdvice())
	}
	if err != nil { // most likely something about the store's content
		return fmt.Errorf("store %s: %w", s.cfg.Store, err)
	}
	return nil
}

func (s *server) newTransport(addresses *node.AddressBook) (*transport.TCP, error) {
	return transport.NewTCP(transport.Config{
		Cluster: s.identity.Cluster, Node: s.identity.Node, Incarnation: s.identity.Incarnation, Address: s.advertise,
		Addresses: addresses.Lookup, Gate: s.engine.Gate(), Witness: s.witness,
		Running: func(address string, id shard.NodeID, timeout time.Duration) (uint64, bool) {
			return s.peers.running(address, s.identity.Cluster, id, timeout)
		},
		OnPeer: func(p transport.Peer) {
			if _, err := addresses.Learn(map[shard.NodeID]storage.NodeAddress{p.Node: {Address: p.Address, Incarnation: p.Incarnation}}); err != nil {
				s.log.Error("failed to save peer addresses", "err", err)
			}
		},
		OnRefused: s.refused,
		Dial:      s.links.dialMessages, DialOptions: s.links.dialOptions(),
		Logger: incident.WithPeerAddresses(s.log, addresses.Lookup), QueueBytesMax: int(s.cfg.budget().RaftQueue),
	})
}

// refused ends the process, for good, if another node has seen a later state of this store, or another process
// with it. It also ends it if the cluster's version is too new for this binary.
func (s *server) refused(by shard.NodeID, why *transport.RefusedError) {
	if why.Reason.ConcernsStore() {
		node.Condemn(s.engine, s.identity.Node, fmt.Errorf("node %d refuses this node: %w", by, why), s.stop, s.log)
	}
	if why.Reason == transport.TooOld {
		s.stop(fmt.Errorf("node %d refuses this node: %w", by, why))
	}
}

// serve serves until ctx ends, and then stops; see stopServing.
func (s *server) serve(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	s.security.policy.Store(s.node.Policy())
	s.security.authenticator.Follow(s.node.Policy())
	s.followRevocations()
	s.security.hold.founding.Store(s.node.Founding())
	if s.cfg.Member != nil {
		s.security.hold.members.Store(s.node.Members())
	}
	if s.security.members != nil {
		s.security.members.Follow(s.identity.Node, s.node.Members().Known)
	}
	s.callers = s.newCallRecorder()
	etcdConfig := s.etcdConfig()
	s.etcd = etcdapi.New(etcdConfig)
	if s.etcdPort != nil {
		s.etcdPort.rpc = s.newEtcdRPC(refuseOtherService, grpc.InTapHandle(s.etcd.Shed))
	}
	s.recorder = s.newRecorder()
	s.history = s.newHistory()
	all.Go(func() error { return s.record(ctx) })
	all.Go(func() error { return s.copyHistories(ctx) })
	all.Go(func() error { return s.logExpiries(ctx) })
	all.Go(func() error { return s.connectBeforeExpiry(ctx, etcdConfig.WatchClient, etcdConfig.BulkClient) })
	if s.cfg.hasDataDir() {
		all.Go(func() error {
			rejoin.RecordPeers(ctx, datadir.Dir(s.cfg.Member.DataDir), s.node, s.log)
			return nil
		})
	}
	cluster := s.newClusterRPC()
	s.metrics.MustRegister(trafficCollector{s.node.Store().Traffic()})
	s.metrics.MustRegister(collector(s.collectNode), s.etcd)
	s.metrics.MustRegister(collector((&storeMetrics{store: s.node.Store(), engine: s.engine}).collect))
	s.limitMetrics.MustRegister(collector(s.collectLimits))
	s.metrics.MustRegister(s.security.authenticator.Collectors()...)
	close(s.dialer.serving)
	s.health.node.Store(s.node)
	if s.cfg.observe != nil {
		s.cfg.observe(cluster, s)
	}
	all.Go(func() error {
		s.etcd.Monitor()
		return nil
	})
	all.Go(func() error {
		return serveGRPC(cluster, s.http.cluster.Divert(s.security.grpcPort(s.listener, s.transport.ServeConn)))
	})
	if s.etcdPort != nil {
		s.serveEtcdPort(all)
	}
	all.Go(func() error {
		s.announceMember(ctx)
		<-ctx.Done()
		cause := context.Cause(ctx)
		isOut := errors.Is(cause, catalog.ErrRemoved) || errors.Is(cause, member.ErrReplaced)
		s.stopServing(cluster, isOut || errors.Is(cause, context.Canceled))
		return nil
	})
	return all.Wait()
}

func (s *server) close() {
	defer s.audit.Close()
	defer s.spans.Close()
	s.http.close()
	if s.peers != nil {
		s.peers.close()
	}
	if s.dialer != nil {
		s.dialer.close()
	}
	if s.transport != nil {
		s.transport.Close()
	}
	if s.links != nil {
		s.links.close()
	}
	if s.env != nil {
		s.env.Close()
	}
	if err := s.witness.Save(); err != nil {
		s.log.Error("failed to save the markers that detect outdated peer stores", "err", err)
	}
	if s.engine != nil {
		if err := s.engine.Close(); err != nil {
			s.log.Error("failed to close the store cleanly", "err", err)
		}
	}
	for _, l := range s.listeners() {
		_ = l.Close()
	}
}

// unixNow returns the wall clock, for records that operators read.
func unixNow() uint64 { return uint64(max(0, time.Now().Unix())) }
