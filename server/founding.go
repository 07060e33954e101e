package server

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
	"github.com/kiloraft/kiloraft/server/node"
)

// foundingWait is how long a call waits for a new cluster to be replicated. That usually takes less.
const foundingWait = 3 * time.Second

// foundingHold holds clients' calls back while the cluster is being founded; see node.Founding.
type foundingHold struct {
	founding atomic.Pointer[node.Founding] // nil: the node has not started, and has no service to hold back
	members  atomic.Pointer[node.Members]  // nil unless the node is a member of etcd, and not ready yet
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
func (h *foundingHold) waitIn(ctx context.Context, r rpc.Rule) error {
	if r.Has(rpc.Nodes | rpc.NoIdentity | rpc.WhileFounding | rpc.WithoutCluster) {
		return nil
	}
	return h.wait(ctx)
}

// waitOnEtcdPort is wait for node.Members.Hold. Members and admins on the cluster port are not held, because the
// takeover needs them.
func (h *foundingHold) waitOnEtcdPort(ctx context.Context, r rpc.Rule) error {
	m := h.members.Load()
	if m == nil || m.Hold() == nil || r.Has(rpc.WithoutCluster) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, foundingWait)
	defer cancel()
	select {
	case <-m.Ready():
	case <-ctx.Done():
	}
	if err := m.Hold(); err != nil {
		return api.Status(err)
	}
	return nil
}
