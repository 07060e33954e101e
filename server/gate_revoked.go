package server

import (
	"context"
	"sync"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// followRevocations makes all ports enforce the list in the node's copy of the policy, beginning with the one in its
// store. It is called before the node serves.
func (s *server) followRevocations() {
	ports, policy := s.certificates(), s.node.Policy()
	if len(ports) == 0 {
		return
	}
	var mu sync.Mutex // keeps an earlier list from replacing a later one
	apply := func() {
		mu.Lock()
		defer mu.Unlock()
		list, _ := policy.Revocations()
		for _, port := range ports {
			port.SetRevoked(list)
		}
	}
	policy.Subscribe(apply)
	apply()
	s.security.authenticator.FollowRevocations(policy)
}

// checkRevoked returns an error if the caller's certificate is revoked, or may be. what is the RPC or the route.
func checkRevoked(ctx context.Context, caller *authn.Caller, what string, r rpc.Rule) error {
	err := caller.CheckCertificate(ctx, scrutinyOf(caller, what, r))
	if err == authn.ErrRevoked {
		caller.Record(ctx, audit.Event{Kind: audit.Refusal, Action: what, Err: err})
	}
	return err
}

func scrutinyOf(caller *authn.Caller, what string, r rpc.Rule) authn.Scrutiny {
	switch {
	case r.Has(rpc.Nodes | rpc.Introduces | rpc.NoIdentity), what == api.RelayMethod: // the relay's target checks the caller
		return authn.AsStored
	case r.Has(rpc.Carries | rpc.ShowsKeys | rpc.NeedsNoMeta):
		return authn.AsHeard
	case r.Has(rpc.WhileFounding), caller.IsMember() && what == etcdpb.Maintenance_Snapshot_FullMethodName:
		return authn.IfPossible
	case r.Has(rpc.Admins) && !r.Has(rpc.Routine|rpc.WithoutCluster) && changesCluster(what):
		return authn.AfterRead
	}
	return authn.AsHeard
}
