package server

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
)

// continueRestore is node.Config.ContinueRestore.
func (s *server) continueRestore() {
	if service := s.admin.Load(); service != nil {
		service.ContinueRestore()
	}
}

var errPolicyRestoring = status.Error(codes.FailedPrecondition,
	"kiloraft: the cluster is being restored, which replaces its users and roles; change them when `kiloraft status` shows no restore")

// restoreGuard is the policy for etcd's Auth service. It refuses changes during a restore: they would be lost, and a client that
// switched authentication on would lock the restoring process out.
type restoreGuard struct {
	*node.PolicyCopy
	catalog *catalog.Catalog
}

func (g restoreGuard) Change(change func(current *auth.View, next *auth.Policy) error, done func(*auth.Policy, error)) {
	g.catalog.ReadRestore(func(record catalog.RestoreRecord, err error) {
		switch {
		case err != nil:
			done(nil, err)
		case record.Phase.Running():
			done(nil, errPolicyRestoring)
		default:
			g.PolicyCopy.Change(change, done)
		}
	})
}
