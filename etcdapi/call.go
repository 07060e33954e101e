package etcdapi

// This file has what etcd's services bring to the path of all calls (package rpc).

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// requestBytesMax leaves space for what a command adds to a request.
const requestBytesMax = shard.RequestBytesMax - 1<<20

// errNoRoom replaces "too many requests" on a lasting stream. etcd's clients open such a stream again only after Unavailable.
var errNoRoom = status.Error(codes.Unavailable, "the node has no memory for this stream at the moment; open it again")

func (s *Server) callConfig() rpc.Config {
	return rpc.Config{
		Identify: s.identify, Status: s.statusOfCall, Serve: s.serve, Admit: s.admit, OnResponse: chargeResponse,
		Budget:          func(context.Context) *admission.Budget { return s.budget },
		RequestBytesMax: func(string) int { return requestBytesMax },
		Durations:       s.durationsOf, Calls: s.cfg.Calls, KeysOf: keysOf,
		Refusals: s.cfg.Refusals, Log: s.cfg.Log, Stopping: s.cfg.Stopping,
	}
}

// identify admits a stream of watches without rights, if its refusal is told by responses.
func (s *Server) identify(ctx context.Context, method string) (authn.Caller, error) {
	if err := s.standby.checkMethod(ctx, method); err != nil && !s.isMemberCallOnPeerPort(ctx, method) {
		return authn.Caller{}, err
	}
	caller, err := s.cfg.Identify(ctx, method)
	switch {
	case err == nil:
		return caller, nil
	case s.standby.isClosed(ctx): // the token may be of the cluster that serves
		return caller, standbyRefusal(ctx, method)
	case refusesEachWatch(method, err):
		return s.cfg.Authenticator.Unidentified(ctx), nil
	}
	return caller, statusOf(authn.NewContext(ctx, authn.Trusted), err) // its text is meant for the caller
}

// isMemberCallOnPeerPort reports whether a standby serves a call about its own members. At a client URL such a call may
// be meant for the source, by a client that lists both clusters.
func (s *Server) isMemberCallOnPeerPort(ctx context.Context, method string) bool {
	return s.cfg.Members != nil && strings.HasPrefix(method, "/etcdserverpb.Cluster/") &&
		s.cfg.Authenticator.ByCertificate(ctx).PortKind() != authn.EtcdPort
}

// serve gives a call to the monitor, if it waits or needs a leader.
func (s *Server) serve(c *rpc.Call, handle func(*rpc.Call) error) error {
	if needsLeader := needsLeader(c); needsLeader || c.Method.Waits {
		c.AllowCancel()
		if err := s.monitor.add(c, needsLeader); err != nil {
			return err
		}
		defer s.monitor.remove(c)
	}
	return notingRefusals(c, handle)
}

// needsLeader reports whether the caller has sent hasleader.
func needsLeader(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey), rpctypes.MetadataHasLeader)
}

// admit charges a request after it is authorized. Otherwise a stranger could empty a tenant's bucket.
func (s *Server) admit(c *rpc.Call, request proto.Message) error {
	if err := s.standby.checkRequest(c, request); err != nil {
		return err
	}
	rights := c.Caller.Rights()
	if !permits(rights, request) && !rights.HasPrivilege(rpc.Table[c.Method.Name].Privileges()) {
		return deny(c, c.Method.Name, request)
	}
	if err := checkMemberLimits(s.cfg.MemberLimits, request); err != nil {
		return err
	}
	return s.chargeRequest(c, request)
}

// statusOfCall is statusOf, but chooses between "no leader" and "request timed out" by what the node knows and the caller expects.
func (s *Server) statusOfCall(c *rpc.Call, cause error) error {
	s.standby.notice(cause)
	switch err := statusOf(c, cause); {
	case c.Err() == nil && c.Method.ClientStreams && errors.Is(cause, client.ErrBusy):
		return rpctypes.ErrGRPCTimeout // after "too many requests" etcd's client gives up its watches
	case err == rpctypes.ErrGRPCRequestTooManyRequests && c.Method.Lasting:
		return errNoRoom
	case c.Err() != nil: // whoever has cancelled the call has chosen
		return err
	case err != rpctypes.ErrGRPCNoLeader && err != rpctypes.ErrGRPCTimeout:
		return err
	case !c.Method.Unary && !needsLeader(c):
		return rpctypes.ErrGRPCTimeout // after "no leader" etcd's client gives up its watches; after this it resumes them
	case s.monitor.leaderless() && !errors.Is(cause, client.ErrUndetermined):
		return rpctypes.ErrGRPCNoLeader
	default:
		return err
	}
}
