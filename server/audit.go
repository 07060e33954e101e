package server

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// openAudit opens the audit log. Without one, the node's own log has some of its events.
func (s *server) openAudit() (err error) {
	s.audit = audit.InNodeLog(s.log)
	if s.cfg.AuditLog != "" {
		if s.audit, err = audit.Open(s.cfg.AuditLog, s.log); err != nil {
			return &shard.InvalidError{Field: "--audit-log", Reason: fmt.Sprintf("cannot be written: %v; name a file in a folder that exists and that the node may write to", err)}
		}
	}
	s.metrics.MustRegister(s.audit.Collectors()...)
	return nil
}

// auditingAdmins returns an interceptor that calls next, and then records the call if it is one of the service Admin.
func auditingAdmins(next grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	prefix := "/" + pb.Admin_ServiceDesc.ServiceName + "/"
	standby := "/" + standbypb.Standby_ServiceDesc.ServiceName + "/"
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
		response, err := next(ctx, request, info, serve)
		ofStandby := strings.HasPrefix(info.FullMethod, standby) && rpc.Table[info.FullMethod].Has(rpc.Admins)
		if strings.HasPrefix(info.FullMethod, prefix) || ofStandby {
			kind := audit.Change
			if rpc.Table[info.FullMethod].Has(rpc.Routine) {
				kind = audit.Routine
			}
			authn.FromContext(ctx).Record(ctx, audit.Event{Kind: kind, Action: info.FullMethod, Request: request, Err: err})
		}
		return response, err
	}
}
