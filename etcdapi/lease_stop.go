package etcdapi

// A node that stops ends streams at once, and etcd's client resumes them elsewhere. But its KeepAliveOnce uses a stream
// for one request, and fails if that ends before the request is sent, or with an error that etcd has. So a new stream of
// keep-alives is served for a moment, and ends with an error of our own.

import (
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/rpc"
)

// keepAliveGrace is the age up to which a stop leaves a stream of keep-alives open. It is less than the time that
// a node waits for its clients to leave.
const keepAliveGrace = time.Second

var errKeepAliveStopped = status.Error(codes.Unavailable, "the node stops; keep the lease alive on another one")

func keepsAlive(c *rpc.Call) bool { return c.Method.Name == pb.Lease_LeaseKeepAlive_FullMethodName }

// endKeepAlives ends a stream of keep-alives for a stop of the node.
func endKeepAlives(c *rpc.Call, began time.Time) {
	time.AfterFunc(keepAliveGrace-time.Since(began), func() { c.Cancel(errKeepAliveStopped) })
}
