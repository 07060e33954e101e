package server

import (
	"slices"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/admin"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// callWorkers is the number of goroutines that gRPC reuses for calls. Further calls get new ones, whose stacks have to grow first.
const callWorkers = 512

// newClusterRPC returns the gRPC server of the cluster port, which has all services.
func (s *server) newClusterRPC() *grpc.Server {
	rpc := grpc.NewServer(slices.Concat(s.security.serverOptions(), s.calls.options(),
		[]grpc.ServerOption{grpc.NumStreamWorkers(callWorkers), grpc.InTapHandle(s.etcd.Shed)})...)
	service := admin.New(admin.Config{
		Identity: s.identity, Advertise: s.advertise, Join: s.cfg.Join,
		Node: s.node, Store: s.node.Store(), Router: s.node.Router(), Catalog: s.node.Catalog(), Peers: s.peers, Logger: s.log, Stopping: s.signals.ending,
		Info: s.info, SupportedBy: s.node.Host().SupportedBy, UnixNow: unixNow, Rates: s.node.Rates(),
		Roster: s.node.Members().Known, StoredLocality: s.storedLocality,
		History: s.history, Founding: s.node.Founding().Err, MayBeStandby: s.standby.hint.Load,
		ElectionTimeout: s.cfg.electionTimeout(), MemberSettings: memberSettings(s.cfg.Member),
	})
	s.admin.Store(service)
	s.control = s.security.gate().control(rpc, refusingOtherClusters(s.identity.Cluster, s.calls.countUnary))
	pb.RegisterClusterServer(s.control, memberInfo{service, s.node.Members(), s.cfg.Insecure && s.cfg.InitAlone})
	pb.RegisterClusterServer(s.console.control, service)
	pb.RegisterDiagnosisServer(s.control, service)
	pb.RegisterDiagnosisServer(s.console.control, service)
	pb.RegisterAdminServer(s.control, service)
	s.standby.service.Store(admin.NewStandby(service))
	standbypb.RegisterStandbyServer(s.control, s.standby.service.Load())
	pb.RegisterDebugServer(s.control, &debugService{metrics: s.metrics, stopping: s.signals.ending})
	pb.RegisterPeerServer(s.control,
		&peerService{node: s.node, peers: s.peers, ofMembers: s.cfg.Peers != nil, history: s.history})
	s.etcd.Register(registrars{s.etcdPort.sharing(rpc), s.gateway})
	api.RegisterOperations(rpc, &clientStreams{node: s.node, authenticator: s.security.authenticator, log: s.log,
		stop: s.signals, calls: s.callers})
	api.RegisterRelay(rpc, s.newRelayService())
	s.transport.RegisterWith(rpc)
	s.health.registerWith(rpc, s.control, s.signals)
	s.security.gate().checkTable(rpc)
	return rpc
}

// storedLocality reads a node's record from the disk, because the loss of a zone may cost the meta shard its quorum.
func (s *server) storedLocality(id shard.NodeID) shard.Locality {
	view := s.engine.NewView()
	defer view.Close()
	value, _, found, err := view.Get(router.NodeKey(id), shard.MaxRevision)
	if err != nil || !found {
		return ""
	}
	record, _ := router.DecodeNodeRecord(value) // the locality is only displayed
	return record.Locality
}
