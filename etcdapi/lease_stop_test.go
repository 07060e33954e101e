package etcdapi

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// unansweredLease is a lease whose keep-alive a rig that stops never answers.
const unansweredLease = 13

// LeaseKeepAlive answers each request.
func (r *callRig) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	for {
		q, err := stream.Recv()
		if err == nil && (q.ID != unansweredLease || !r.isStopping()) {
			err = stream.Send(&pb.LeaseKeepAliveResponse{ID: q.ID, TTL: 1})
		}
		if err != nil {
			return err
		}
	}
}

func (r *callRig) isStopping() bool {
	r.monitor.mu.Lock()
	defer r.monitor.mu.Unlock()
	return r.monitor.stopping
}

// nodesInTurn opens each stream of keep-alives on the next node.
type nodesInTurn struct {
	pb.LeaseClient
	nodes []*callRig
}

func (n *nodesInTurn) LeaseKeepAlive(ctx context.Context, options ...grpc.CallOption) (pb.Lease_LeaseKeepAliveClient, error) {
	node := n.nodes[0]
	n.nodes = n.nodes[1:]
	return pb.NewLeaseClient(node.conn).LeaseKeepAlive(ctx, options...)
}

func TestKeepAliveOnceSucceedsWhileANodeStops(t *testing.T) {
	stopping, other := startCallRig(t), startCallRig(t)
	open, err := pb.NewLeaseClient(stopping.conn).LeaseKeepAlive(stopping.ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(open.Send(&pb.LeaseKeepAliveRequest{ID: 7}), open.RecvMsg(&pb.LeaseKeepAliveResponse{})); err != nil {
		t.Fatal(err)
	}
	stopping.monitor.stop()
	for _, id := range []clientv3.LeaseID{7, unansweredLease} {
		leases := clientv3.NewLeaseFromLeaseClient(&nodesInTurn{nodes: []*callRig{stopping, other}}, clientv3.NewCtxClient(other.ctx), time.Minute)
		defer leases.Close()
		if _, err := leases.KeepAliveOnce(other.ctx, id); err != nil {
			t.Errorf("lease %d: %v", id, err)
		}
	}
	if err := finalStatus(open); !errors.Is(err, errKeepAliveStopped) {
		t.Errorf("a stream from before the stop ends with %v", err)
	}
}
