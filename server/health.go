package server

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// standingWait is how long a health check waits for the meta shard before it answers with what
	// is known. Kubernetes gives a probe one second.
	standingWait = 500 * time.Millisecond
	// clusterWait is longer than it takes to join a cluster that runs.
	clusterWait = 5 * time.Second
	// watchInterval is the time between two checks for a caller of Watch.
	watchInterval = time.Second
)

// health says whether clients should use this node. A process that answers is live, whatever
// became of the others: to restart the survivors of a lost majority would help nobody.
type health struct {
	node        atomic.Pointer[node.Node]        // nil: it has not started
	initializer atomic.Pointer[join.Initializer] // nil: the store is not open yet, or not empty
	waitsSince  atomic.Pointer[time.Time]        // for a cluster, or for peers before a migration; else nil
	stopping    atomic.Bool
	member      bool // the node was started by etcd's flags
}

var errStopping = errors.New("this node is stopping")

// ready returns nil if clients should use this node and another one may be stopped, or an error that says why not.
func (h *health) ready(ctx context.Context) error { return cmp.Or(h.intact(ctx), h.available(ctx)) }

// intact returns an error while the node's data is in doubt. A node that cannot read its store ends.
func (h *health) intact(context.Context) error {
	if n := h.node.Load(); n != nil {
		return n.Arbiter().Check()
	}
	return nil
}

// fullNodes returns the nodes that have the alarm NOSPACE. Only members raise it. The probes of other nodes do not
// exclude it, and would take nodes away that serve reads and deletes.
func (h *health) fullNodes() []shard.NodeID {
	if n := h.node.Load(); n != nil && h.member {
		return n.Store().Disks().FullNodes()
	}
	return nil
}

// available is ready without intact.
func (h *health) available(ctx context.Context) error {
	if err := h.inContact(ctx); err != nil {
		return err
	}
	return h.caughtUp(ctx)
}

// caughtUp returns an error while the node's replicas may be behind. A node that has found no majority or no cluster
// for some seconds passes: it may wait for nodes that are started only after it has passed.
func (h *health) caughtUp(context.Context) error {
	if n := h.node.Load(); n != nil {
		return cmp.Or(n.Members().Check(), n.CatchUp().Check())
	}
	if since := h.waitsSince.Load(); since != nil && time.Since(*since) >= clusterWait {
		return nil
	}
	return h.started()
}

// inContact returns nil if the node can serve clients, or an error that says why not.
func (h *health) inContact(ctx context.Context) error {
	if err := h.serving(); err != nil {
		return err
	}
	if err := cmp.Or(h.node.Load().Founding().Err(), h.node.Load().Members().Hold()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, standingWait)
	defer cancel()
	// Without an answer in time, CheckStanding judges by the last one.
	n := h.node.Load()
	_, _ = await.Result(ctx, func(done func(struct{}, error)) { n.RefreshStanding(func() { done(struct{}{}, nil) }) })
	return n.CheckStanding()
}

// serving returns nil if the node has started, and does not stop.
func (h *health) serving() error {
	if h.stopping.Load() {
		return errStopping
	}
	return h.started()
}

// started returns nil once the node has its services.
func (h *health) started() error {
	switch n, initializer := h.node.Load(), h.initializer.Load(); {
	case n != nil:
		return nil
	case initializer != nil:
		return &shard.NoClusterError{WaitsFor: initializer.Introduce().WaitsFor}
	}
	return errors.New("this node is starting")
}

// healthService implements grpc.health.v1. All services of a node have the same health.
type healthService struct {
	healthpb.UnimplementedHealthServer
	health   *health
	services map[string]bool // names of the node's services, and "" for the node
	stop     *stopSignals
}

// registerWith adds the service to a server that has all others.
func (h *health) registerWith(rpc *grpc.Server, control grpc.ServiceRegistrar, stop *stopSignals) {
	s := &healthService{health: h, services: map[string]bool{"": true}, stop: stop}
	healthpb.RegisterHealthServer(control, s)
	for name := range rpc.GetServiceInfo() {
		s.services[name] = true
	}
}

func (s *healthService) status(ctx context.Context) *healthpb.HealthCheckResponse {
	if s.health.ready(ctx) != nil {
		return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}
	}
	return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}
}

func (s *healthService) Check(ctx context.Context, q *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	if !s.services[q.Service] {
		return nil, status.Error(codes.NotFound, "this node has no service "+q.Service)
	}
	return s.status(ctx), nil
}

func (s *healthService) List(ctx context.Context, _ *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	r, now := &healthpb.HealthListResponse{Statuses: map[string]*healthpb.HealthCheckResponse{}}, s.status(ctx)
	for name := range s.services {
		r.Statuses[name] = now
	}
	return r, nil
}

// Watch sends the status, and again whenever it has changed.
func (s *healthService) Watch(q *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	if !s.services[q.Service] {
		return stream.Send(&healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVICE_UNKNOWN})
	}
	last := healthpb.HealthCheckResponse_UNKNOWN
	for {
		if now := s.status(stream.Context()); now.Status != last {
			if err := stream.Send(now); err != nil {
				return err
			}
			last = now.Status
		}
		select {
		case <-stream.Context().Done():
			return nil
		case <-s.stop.leave:
			return stream.Send(&healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING})
		case <-s.stop.cut:
			return status.Error(codes.Unavailable, errStopping.Error())
		case <-time.After(watchInterval):
		}
	}
}
