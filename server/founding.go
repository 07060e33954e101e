package server

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/rpc"
)

// foundingWait is how long a call waits for a new cluster to be replicated. That usually takes less.
const foundingWait = 3 * time.Second

// listeningWait has room for the three seconds for which Config.InitAlone listens, and for the founding.
const listeningWait = 10 * time.Second

// foundingHold holds clients' calls back while the cluster is being founded; see node.Founding.
type foundingHold struct {
	founding atomic.Pointer[node.Founding] // nil: the node has not started, and has no service to hold back
	members  atomic.Pointer[node.Members]  // nil unless the node is a member of etcd, and not ready yet
	// listened is closed when Config.InitAlone has led to a cluster. It is nil without that, and set before any call.
	listened chan struct{}
}

// refuse returns the error for a call that needs a cluster. With Config.InitAlone one is about to exist, and scripts
// write at once. So a call of etcd's API waits, and gets the error after which its client repeats it.
func (h *foundingHold) refuse(stream grpc.ServerStream, refusal error) error {
	if method, _ := grpc.MethodFromServerStream(stream); h.listened == nil || isKiloraftMethod(method) {
		return refusal
	}
	ctx, cancel := context.WithTimeout(stream.Context(), listeningWait)
	defer cancel()
	select {
	case <-h.listened:
		return rpc.ErrNotSent
	case <-ctx.Done():
		return refusal
	}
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
