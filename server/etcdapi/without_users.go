package etcdapi

// A program that embeds this package cannot name a caller or a policy. It sets Config.Admit, and its server has no users.

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/server/internal/authn"
)

func identifyBy(admit func(context.Context, string) error) func(context.Context, string) (authn.Caller, error) {
	return func(ctx context.Context, method string) (authn.Caller, error) {
		if err := admit(ctx, method); err != nil {
			return authn.Caller{}, err
		}
		return authn.Trusted, nil
	}
}

func (s *Server) newAuthService() pb.AuthServer {
	if s.cfg.Authenticator == nil {
		return &authOffService{Server: s}
	}
	return &authService{Server: s}
}

// authOffService is the Auth service of a server without users.
type authOffService struct {
	*Server
	pb.UnimplementedAuthServer
}

func (s *authOffService) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{Header: s.authHeader()}, nil
}

// Authenticate returns the error after which a client with a password goes on without a token.
func (*authOffService) Authenticate(context.Context, *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	return nil, rpctypes.ErrGRPCAuthNotEnabled
}
