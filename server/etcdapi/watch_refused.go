package etcdapi

// etcd accepts a stream of watches from anybody, and refuses each watch by a response. Its clients are written for that: after
// "invalid auth token" in a response jetcd logs in again and resumes, but after a status it closes the watch for good.

import (
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/server/internal/authn"
)

// refusesEachWatch reports whether an error of Config.Identify is told by responses, and not by the status of the call.
func refusesEachWatch(method string, err error) bool {
	return err != nil && method == pb.Watch_Watch_FullMethodName && (errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) ||
		errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCPermissionDenied))
}

// refuseWatches serves the stream of a caller that is no user. It asks the cluster nothing, because strangers reach it.
func (s *Server) refuseWatches(c *call, raw grpc.ServerStream) error {
	return s.serveStream(c, raw, nil, func(_ any, stream grpc.ServerStream) error {
		for {
			var q pb.WatchRequest
			switch err := stream.RecvMsg(&q); {
			case errors.Is(err, io.EOF):
				return nil
			case err != nil:
				return err
			case q.GetCreateRequest() == nil:
				continue
			}
			_, refusal := s.cfg.Identify(c, c.method.name)
			switch {
			case refusal == nil: // the client opens another stream
				return authn.ErrRightsChanged
			case !refusesEachWatch(c.method.name, refusal):
				return refusal
			}
			res := &pb.WatchResponse{Header: s.authHeader(), WatchId: noWatchID, Created: true, Canceled: true}
			res.CancelReason = refusal.Error()
			if err := stream.SendMsg(res); err != nil {
				return err
			}
		}
	})
}
