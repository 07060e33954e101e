package server

// A privilege lets a user make calls that otherwise need the role root or an admin's certificate. rpc.Table says which.
// The responses and errors of these calls describe the whole cluster, so all of them pass one filter.

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api/redact"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// mayHavePrivilege reports whether a caller without the role of a rule may still pass it as a user. A node may not: it
// can sign tokens, and must not be able to change the cluster.
func mayHavePrivilege(caller authn.Caller, r rpc.Rule) bool {
	owner, _ := caller.Certificate()
	return r.Privileges() != 0 && caller.PortKind() == authn.ClusterPort && owner.Role == certs.Client &&
		!callerHasRole(caller, r)
}

// lacksRightText says what a user would need for a method or a route.
func lacksRightText(what, user string, r rpc.Rule) string {
	privileges := r.Privileges().Names()
	if len(privileges) == 0 {
		return fmt.Sprintf("%s needs a user with the role root, or an admin's certificate; "+
			"user %q does not have that role", what, user)
	}
	return fmt.Sprintf("%s needs the privilege %s, the role root or an admin's certificate; user %q has none of these, "+
		"and root can run `kiloraft role grant-privilege ROLE %s`",
		what, strings.Join(privileges, " or "), user, privileges[0])
}

// hidingKeys returns an interceptor that calls next, and takes the keys that the caller may not read out of its outcome
// if a privilege opens the method.
func hidingKeys(next grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
		var filter *redact.Filter
		if rpc.Table[info.FullMethod].Privileges() != 0 {
			filter = redact.NewFilter(authn.FromContext(ctx).Rights(), request.(proto.Message))
		}
		if filter == nil {
			return next(ctx, request, info, serve)
		}
		if err := filter.CheckRequest(); err != nil {
			return nil, err
		}
		response, err := next(ctx, request, info, serve)
		if err != nil {
			return nil, filter.Error(err)
		}
		return filter.Message(response.(proto.Message)), nil
	}
}
