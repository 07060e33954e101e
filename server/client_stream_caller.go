package server

// The caller of a client stream is identified once, when the stream begins. The store checks each command against its rights
// (replica/rights.go). This file ends the stream when the caller loses a right, so that no later frame is executed or sent.
// The client then opens another stream, on which its requests and watches are checked anew.

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/server/internal/audit"
	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// serveClient serves the stream of an identified caller that is not a node.
func (o *clientStreams) serveClient(s *api.RawStream, caller authn.Caller) error {
	ctx := s.Context()
	info := nodeInfoOf(o.node, func(session shard.Session, number uint64) (executor, error) {
		stream, err := o.node.Store().OpenUserStream(session, number, streamCaller{caller, ctx})
		if err == nil && api.IsBackup(ctx) && caller.IsOperator() {
			stream.ExemptFromRates()
		}
		return stream, err
	})
	defer caller.OnLoss(info.refuse)()
	info.clientVersion, info.refusals = api.ClientVersion(ctx), o.node.Refusals()
	info.unreachable = o.node.Host().Unreachable
	info.calls = o.calls.OpenNativeStream(rpc.DescribeCaller(ctx, &caller))
	defer info.calls.Close()
	return serveOperations(&checkedStream{ctx, s, caller.Check}, info, o.stop)
}

// serveNobody serves the stream of a caller that is no user although authentication is on. The stream is accepted, and its requests
// are denied. Clients of every release report that at once. A stream that is refused they would open again until their deadline.
func (o *clientStreams) serveNobody(s *api.RawStream, caller authn.Caller) error {
	ctx := s.Context()
	exec := &denyingExecutor{caller: streamCaller{caller, ctx}, denied: noUserError(caller)}
	if caller.PortKind() == authn.InsecurePort {
		exec.directory = o.node.Store()
	}
	info := nodeInfoOf(o.node, func(shard.Session, uint64) (executor, error) { return exec, nil })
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
	info.calls = o.calls.OpenNativeStream(rpc.DescribeCaller(ctx, &caller))
	defer info.calls.Close()
	return serveOperations(&checkedStream{ctx, s, stillNobody}, info, o.stop)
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

// denyingExecutor is the executor of serveNobody.
type denyingExecutor struct {
	caller streamCaller
	denied *shard.DeniedError
	// directory serves the public records; nil: these are denied, too. The insecure port shows its shards to everybody, so a client
	// finds no fault at Open there. Routers of earlier releases repeat a lookup that is denied, and would not get to their request.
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
