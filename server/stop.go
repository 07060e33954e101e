package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/rpc"
)

const (
	// handOverTimeout bounds how long a node that stops tries to hand its leaders over.
	handOverTimeout = 5 * time.Second
	// stopGrace bounds how long open calls may continue after that.
	stopGrace = 2 * time.Second
)

// stopSignals end the streams of clients.
type stopSignals struct {
	leave  chan struct{} // closed first: clients are asked to leave, and are served until they have
	ending chan struct{} // closed next, also if the stop is not orderly: the streams of etcd's clients end
	cut    chan struct{} // closed when the time to leave is over
}

func newStopSignals() *stopSignals {
	return &stopSignals{leave: make(chan struct{}), ending: make(chan struct{}), cut: make(chan struct{})}
}

// stopServing stops in an order in which clients lose nothing:
//
//  1. The leaders move to other nodes. The node serves meanwhile.
//  2. Clients are asked to leave. No call begins any more, and the open ones end.
//  3. The messages between nodes end, then the node. close does the rest: the environment and,
//     last, the store.
//
// If it is not orderly, 3 is the first step: another process may run with a copy of this store, and
// both would vote.
func (s *server) stopServing(cluster *grpc.Server, orderly bool) {
	s.health.stopping.Store(true)
	if orderly {
		s.handOver()
		close(s.signals.leave)
	}
	var stopped sync.WaitGroup
	stopped.Go(cluster.GracefulStop)
	stopped.Go(func() { s.http.cluster.Shutdown(context.Background()) })
	if s.etcdPort != nil {
		stopped.Go(s.etcdPort.stop)
		stopped.Go(func() { s.http.etcd.Shutdown(context.Background()) })
	}
	close(s.signals.ending)
	if orderly {
		s.waitForClients()
	}
	close(s.signals.cut)
	s.peers.close()
	s.transport.Close() // no message may reach a host that is being closed
	s.node.Close()
	forced := time.AfterFunc(stopGrace, func() {
		s.listener.CloseConnections()
		s.etcdPort.closeConnections()
	})
	defer forced.Stop()
	stopped.Wait()
	s.etcd.Wait()
	s.control.Wait()
	s.console.control.Wait()
}

func (s *server) handOver() {
	began := time.Now()
	ended := make(chan int, 1)
	s.node.HandOver(handOverTimeout, func(remaining int) { ended <- remaining })
	if remaining := <-ended; remaining > 0 {
		s.log.Warn("stopping; could not transfer leadership of some shards", "leaders", remaining,
			"after", time.Since(began))
	} else {
		s.log.Info("stopping; this node no longer leads any shard", "after", time.Since(began))
	}
}

// openCalls counts the calls that an orderly stop waits for: unary ones, the streams of client
// operations, and relayed connections.
type openCalls struct{ count atomic.Int64 }

func (c *openCalls) countUnary(ctx context.Context, q any, _ *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
	c.count.Add(1)
	defer c.count.Add(-1)
	return serve(ctx, q)
}

func (c *openCalls) options() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainStreamInterceptor(func(server any, s grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
			if rpc.Table[info.FullMethod].Has(rpc.Carries) {
				c.count.Add(1)
				defer c.count.Add(-1)
			}
			return serve(server, s)
		}),
	}
}

// waitForClients returns when no call is open and etcd's clients have disconnected, or after stopGrace. These may send a write until
// they have seen gRPC's GOAWAY, and never repeat one.
func (s *server) waitForClients() {
	for deadline := time.Now().Add(stopGrace); (s.calls.count.Load() > 0 || s.etcd.Connections() > 0) && time.Now().Before(deadline); {
		time.Sleep(5 * time.Millisecond)
	}
}
