package etcdapi

// etcd accepts a stream of watches from anybody, and refuses each watch by a response. Its clients are written for that: after
// "invalid auth token" in a response jetcd logs in again and resumes, but after a status it closes the watch for good.

import (
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/rpc/authn"
)

// refusesEachWatch reports whether an error of Config.Identify is told by responses, and not by the status of the call.
func refusesEachWatch(method string, err error) bool {
	return err != nil && method == pb.Watch_Watch_FullMethodName && (errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) ||
		errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCPermissionDenied))
}

// refuseWatches serves the stream of a caller that is no user. It asks the cluster nothing, because strangers reach it.
func (s *Server) refuseWatches(stream pb.Watch_WatchServer) error {
	for {
		switch q, err := stream.Recv(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case q.GetCreateRequest() == nil:
			continue
		}
		_, refusal := s.cfg.Identify(stream.Context(), pb.Watch_Watch_FullMethodName)
		switch {
		case refusal == nil: // the client opens another stream
			return authn.ErrRightsChanged
		case !refusesEachWatch(pb.Watch_Watch_FullMethodName, refusal):
			return refusal
		}
		res := &pb.WatchResponse{Header: s.authHeader(), WatchId: noWatchID, Created: true, Canceled: true}
		res.CancelReason = refusal.Error()
		if err := stream.Send(res); err != nil {
			return err
		}
	}
}
