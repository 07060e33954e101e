package server

// The caller of a client stream is identified once, when the stream begins. The store checks each command against its rights
// (replica/permit.go). This file ends the stream when the caller loses a right, so that no later frame is executed or sent.
// The client then opens another stream, on which its requests and watches are checked anew.

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// serveClient serves the stream of an identified caller that is not a node.
func (o *clientStreams) serveClient(s *api.RawStream, caller authn.Caller) error {
	ctx := s.Context()
	info := nodeInfoOf(o.node, func(session shard.Session, number uint64) (executor, error) {
		stream, err := o.node.Store().OpenUserStream(session, number, streamCaller{caller, ctx})
		if err == nil && api.IsBackup(ctx) && caller.MayBackUp() {
			stream.ExemptFromRates()
		}
		return stream, err
	})
	defer caller.OnLoss(info.refuse)()
	info.refusals = o.node.Refusals()
	info.unreachable = o.node.Host().Unreachable
	info.calls = o.calls.OpenNativeStream(rpc.DescribeCaller(ctx, &caller))
	defer info.calls.Close()
	return serveOperations(&checkedStream{ctx, s, caller.Check}, info, o.stop)
}

// isOldClient reports whether the client of a stream is older than the oldest that a node serves.
func isOldClient(ctx context.Context) bool {
	return api.ClientVersion(ctx) < clusterversion.OldestClient
}

// oldClientError is the answer to every request of such a client.
func oldClientError(ctx context.Context) *shard.DeniedError {
	own, _ := clusterversion.Lookup(api.ClientVersion(ctx))
	oldest, _ := clusterversion.Lookup(clusterversion.OldestClient)
	return &shard.DeniedError{Reason: fmt.Sprintf("this client is of Kiloraft %s, and the cluster needs %s or later; "+
		"rebuild the program with the current package client, or use the `kiloraft` command of the cluster's release",
		own.Release, oldest.Release)}
}

// serveOldClient serves the stream of an identified caller whose client is too old. That client's Open succeeds,
// because it only calls Info, which names no version.
func (o *clientStreams) serveOldClient(s *api.RawStream, caller authn.Caller) error {
	ctx := s.Context()
	exec := &denyingExecutor{caller: streamCaller{caller, ctx}, denied: oldClientError(ctx), directory: o.node.Store()}
	return o.denyRequests(s, exec, caller.Check)
}

// serveNobody serves the stream of a caller that is no user although authentication is on.
func (o *clientStreams) serveNobody(s *api.RawStream, caller authn.Caller) error {
	ctx := s.Context()
	exec := &denyingExecutor{caller: streamCaller{caller, ctx}, denied: noUserError(caller)}
	if isOldClient(ctx) { // a login would not help it
		exec.denied = oldClientError(ctx)
	}
	if caller.PortKind() == authn.InsecurePort { // that port shows its shards to everybody
		exec.directory = o.node.Store()
	}
	stillNobody := func(ctx context.Context) error {
		switch _, err := o.authenticator.Identify(ctx); {
		case err == nil:
			return authn.ErrRightsChanged
		case isNoUser(err):
			return nil
		default:
			return err
		}
	}
	return o.denyRequests(s, exec, stillNobody)
}

// denyRequests accepts a stream, and denies its requests for as long as check passes. Clients of every release report
// that at once. A stream that is refused they would open again until their deadline.
func (o *clientStreams) denyRequests(s *api.RawStream, exec *denyingExecutor, check func(context.Context) error) error {
	ctx := s.Context()
	info := nodeInfoOf(o.node, func(shard.Session, uint64) (executor, error) { return exec, nil })
	info.calls = o.calls.OpenNativeStream(rpc.DescribeCaller(ctx, &exec.caller.Caller))
	defer info.calls.Close()
	return serveOperations(&checkedStream{ctx, s, check}, info, o.stop)
}

// isNoUser reports whether an error of Identify says that the caller has shown no user. A token that is not valid is another error.
func isNoUser(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCPermissionDenied)
}

func noUserError(caller authn.Caller) *shard.DeniedError {
	const remedy = "log in with --user NAME, or with Options.User of the Go client"
	owner, shown := caller.Certificate()
	if caller.IsClientOnPeerPort() {
		return notMemberError(owner, "access")
	}
	if shown {
		return &shard.DeniedError{Reason: fmt.Sprintf("authentication is on, and no user has the certificate's name %q; add that user, or %s", owner.Name, remedy)}
	}
	return &shard.DeniedError{Reason: "authentication is on, and the client has no user; " + remedy}
}

// checkedStream calls check before each frame is executed, and before each is sent.
type checkedStream struct {
	ctx    context.Context // of the stream
	stream frameStream
	check  func(context.Context) error
}

func (s *checkedStream) Receive(bytesMax int) ([]byte, error) {
	frame, err := s.stream.Receive(bytesMax)
	if err != nil {
		return nil, err
	}
	return frame, s.check(s.ctx)
}

func (s *checkedStream) Send(frame []byte, pool *api.FramePool) error {
	if err := s.check(s.ctx); err != nil {
		return err
	}
	return s.stream.Send(frame, pool)
}

// streamCaller is the replica.Caller of a stream.
type streamCaller struct {
	authn.Caller
	ctx context.Context // of the stream
}

var _ policyseq.Caller = streamCaller{}

func (c streamCaller) Admitted() bool {
	_, err := c.Recheck()
	return err == nil
}

func (c streamCaller) Refused(kind shard.Kind, err *shard.DeniedError) {
	c.Record(c.ctx, audit.Event{Kind: audit.Refusal, Action: "native " + kind.Name(), Err: err})
}

func (c streamCaller) Compacted(revision shard.Revision, err error) {
	c.Record(c.ctx, audit.Event{Kind: audit.Compaction, Action: "native compact", About: audit.About{Revision: uint64(revision)}, Err: err})
}

// denyingExecutor is the executor of denyRequests.
type denyingExecutor struct {
	caller streamCaller
	denied *shard.DeniedError
	// directory serves the public records; nil: these are denied, too. The oldest routers repeat a lookup that is
	// denied, and would not get to their request.
	directory *replica.Store
}

func (x *denyingExecutor) Execute(q shard.Request, reply func(shard.Response)) {
	var c shard.Command
	switch err := shard.DecodeCommand(q.Command, &c); {
	case err != nil:
		reply(shard.Response{ID: q.ID, Err: err})
	case c.Kind == shard.KindWatchControl: // there is no subscription, so it asks for a sign of life
		reply(shard.Response{})
	case x.directory != nil && c.Kind == shard.KindScan && router.DirectorySpan().Covers(shard.Span{Start: c.Start, End: c.End}):
		x.directory.Execute(q, reply)
	default:
		x.caller.Refused(c.Kind, x.denied)
		reply(shard.Response{ID: q.ID, Err: x.denied})
	}
}

func (*denyingExecutor) OnNewestRevision(func(shard.Revision)) {}
func (*denyingExecutor) PauseWatches(bool)                     {}
func (*denyingExecutor) SetPeer(overload.Peer)                 {}
func (*denyingExecutor) Close()                                {}
