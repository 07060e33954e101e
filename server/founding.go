package server

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/server/node"
)

// foundingWait is how long a call waits for a new cluster to be replicated. That usually takes less.
const foundingWait = 3 * time.Second

// foundingHold holds clients' calls back while the cluster is being founded; see node.Founding.
type foundingHold struct {
	founding atomic.Pointer[node.Founding] // nil: the node has not started, and has no service to hold back
}

// wait returns nil if the node may serve clients, perhaps after foundingWait. Its errors are statuses.
func (h *foundingHold) wait(ctx context.Context) error {
	f := h.founding.Load()
	if f == nil || f.Err() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, foundingWait)
	defer cancel()
	select {
	case <-f.Ended():
	case <-ctx.Done():
	}
	if err := f.Err(); err != nil {
		return api.Status(err)
	}
	return nil
}

// waitIn is wait for an RPC. Those that the founding needs, or that show its progress, do not wait.
func (h *foundingHold) waitIn(ctx context.Context, method string, r rule) error {
	switch {
	case r.roles == nodes, r.users == noIdentity:
	case method == api.RelayMethod, method == pb.Admin_Init_FullMethodName:
	case method == api.OperationsStreamMethod: // its handler tells clients from nodes
	case strings.HasPrefix(method, clusterMethods):
	default:
		return h.wait(ctx)
	}
	return nil
}

var clusterMethods = "/" + pb.Cluster_ServiceDesc.ServiceName + "/"
