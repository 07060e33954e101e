package server

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/server/internal/rejoin"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// initialize gives an empty store its identity; see join.Initializer. Until there is a cluster the
// node's port answers Cluster.Info, Admin.Init and health checks, and refuses all other calls with a
// shard.NoClusterError. So clients go on to their other endpoints.
func (s *server) initialize(ctx context.Context) (storage.Identity, error) {
	type outcome struct {
		id  storage.Identity
		err error
	}
	member, err := rejoin.Joining(s.cfg.Member)
	if err == nil && member != nil {
		err = member.Check()
	}
	if err != nil {
		return storage.Identity{}, err
	}
	done := make(chan outcome, 1)
	waiting := &uninitializedNode{gate: s.engine.Gate(), secret: s.security.secret}
	waiting.Initializer = join.NewInitializer(join.InitializerConfig{
		Env: s.env, Engine: s.engine, Peers: peersOfEmptyStore{s.peers}, Advertise: s.advertise, Join: s.cfg.Join,
		Logger: s.log, Member: member, Standby: s.cfg.Standby, Alone: s.cfg.loneCluster(),
		Done: func(id storage.Identity, err error) { done <- outcome{id, err} },
	})
	defer waiting.Close()
	if s.cfg.foundsAtStart() {
		return s.foundAtStart(ctx, waiting)
	}
	s.health.initializer.Store(waiting.Initializer)
	s.health.waitsSince.Store(new(time.Now()))
	rpc, control := newWaitingRPC(s.security, func() error {
		return api.Status(&shard.NoClusterError{WaitsFor: waiting.Introduce().WaitsFor})
	})
	pb.RegisterClusterServer(control, waiting)
	pb.RegisterAdminServer(control, waiting)
	listened := make(chan struct{})
	if s.cfg.loneCluster() != nil {
		s.security.hold.listened = listened
	}
	defer serveWithoutNode(s, rpc, control)()
	defer close(listened)
	select {
	case o := <-done:
		return o.id, o.err
	case <-ctx.Done():
		return storage.Identity{}, ctx.Err()
	}
}

// serveWithoutNode lends the cluster port to served, and refuses etcd's clients, until stop is called.
func serveWithoutNode(s *server, served *grpc.Server, control *rpc.Control) (stop func()) {
	port, stopRefusing, signals := s.listener.Lend(), s.refuseOnEtcdPort(), newStopSignals()
	s.health.registerWith(served, control, signals)
	var serving sync.WaitGroup
	serving.Go(func() {
		l := s.http.cluster.Divert(s.security.grpcPort(port, transport.RefuseConn))
		_ = served.Serve(l) // ends with port
	})
	return func() {
		close(signals.cut)
		forced := time.AfterFunc(stopGrace, s.listener.CloseConnections)
		served.GracefulStop() // the answer to Init may be on its way
		forced.Stop()
		serving.Wait()
		control.Wait()
		stopRefusing()
		port.TakeBack()
	}
}

// uninitializedNode serves a node whose store is empty.
type uninitializedNode struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedAdminServer
	*join.Initializer
	gate   *clusterversion.Gate // of the store
	secret *clusterSecret       // may be nil
}

// newWaitingRPC returns a server that refuses all methods which need a cluster.
func newWaitingRPC(s *security, refusal func() error) (*grpc.Server, *rpc.Control) {
	refuse := func(_ any, stream grpc.ServerStream) error { return s.hold.refuse(stream, refusal()) }
	served := grpc.NewServer(append(s.serverOptions(), grpc.UnknownServiceHandler(refuse))...)
	control := s.gate().control(served, func(ctx context.Context, q any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
		if !rpc.Table[info.FullMethod].Has(rpc.WithoutCluster) {
			return nil, refusal()
		}
		return serve(ctx, q)
	})
	return served, control
}

func (u *uninitializedNode) Info(ctx context.Context, q *pb.InfoRequest) (*pb.InfoResponse, error) {
	if call, ok := memberCallOf(ctx, q); ok {
		u.Called(call)
	}
	r := fromIntroduction(u.Introduce())
	r.Uninitialized.SecretKey = u.secret.publicKey()
	return r, nil
}

func (u *uninitializedNode) Init(ctx context.Context, q *pb.InitRequest) (*pb.InitResponse, error) {
	id, err := await.Result(ctx, func(done func(storage.Identity, error)) {
		version := clusterversion.Version(q.ClusterVersion)
		o := join.InitOptions{Shards: int(q.Shards), Version: version, Replicas: int(q.Replicas), Standby: q.Standby}
		u.InitWith(o, done)
	})
	if err != nil {
		return nil, api.Status(err)
	}
	return &pb.InitResponse{ClusterId: id.Cluster[:], NodeId: uint64(id.Node), ClusterVersion: uint32(u.gate.State().Active)}, nil
}
