package rpc

// Every call takes the same path: gate, budget, request, rates, handler, response, status, metrics. A usual unary call has no timer,
// goroutine or cancellable context of its own. The node's router bounds each request to the cluster instead, so a call may take as
// long as it makes progress.

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
)

// What an open call costs in stacks and in gRPC.
const (
	unaryCallBytes  = 16 << 10
	StreamCallBytes = 64 << 10
)

// freeLastingStreams of a connection are part of its own cost, and do not count against the budget. An idle client has
// one for watches and one for leases, so a few thousand clients would leave nothing for requests.
const freeLastingStreams = 2

// Call is one call of a method, and the context of its handler.
type Call struct {
	context.Context
	Method *Method
	Caller authn.Caller
	Memory admission.Reservation
	Paid   *ratelimit.Charge // nil unless Config.Admit has charged the request to a rate
	// Tail is the encoding of more fields of the response, if a handler that collects has set it. It is sent
	// without a copy. Its last buffer is not empty.
	Tail []mem.SliceBuffer

	request         proto.Message // that Config.Admit has seen, unless the method waits
	record          calls.Record
	place           admission.Place
	cancel          context.CancelCauseFunc // nil until AllowCancel
	requestBytesMax int
	answerBytes     int // what it has reserved since it collects
	server          *Server
	stream          grpc.ServerStream
	transport       Transport
	receiver        *admission.Receiver
	collects        bool    // its handler has called CollectAnswer, and has one goroutine
	prefix          [5]byte // of the request that is being read: compression and size
}

type callKey struct{}

// CallOf returns the call of a handler's context, or of one that is derived from it. Otherwise it returns nil.
func CallOf(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// Value implements context.Context.
func (c *Call) Value(key any) any {
	switch key.(type) {
	case callKey:
		return c
	case authn.ContextKey:
		return &c.Caller
	}
	return c.Context.Value(key)
}

// AllowCancel makes Cancel possible, which it always is if the method waits. It is called before the handler.
func (c *Call) AllowCancel() {
	if c.cancel == nil {
		c.Context, c.cancel = context.WithCancelCause(c.Context)
	}
}

// Cancel ends the call with an error. It does nothing without AllowCancel.
func (c *Call) Cancel(err error) {
	if c.cancel != nil {
		c.cancel(err)
	}
}

// NoteRefusal tells `kiloraft doctor` of a refusal for the call of ctx. Strangers cannot raise a warning.
func NoteRefusal(ctx context.Context, kind refusals.Kind) {
	if c := CallOf(ctx); c != nil && c.server != nil && !c.Caller.IsStranger() {
		c.server.cfg.Refusals.Add(kind, c.Method.Name)
	}
}

// checkCaller returns an error if the call must neither execute a request nor send a response any more. Calls of the Auth service are
// exempt, or AuthEnable would end itself.
func (c *Call) checkCaller() error {
	if c.Method.ofAuth {
		return nil
	}
	return c.Caller.Check(c)
}

// serveCall serves a call, and returns its status.
func (s *Server) serveCall(c *Call) error {
	ctx, m := c.Context, c.Method
	if m.Unary {
		growStack(0)
	}
	caller, err := s.cfg.Identify(ctx, m.Name)
	c.record.Identified(DescribeCaller(ctx, &caller))
	if err != nil {
		return s.cfg.Status(c, err)
	}
	if caller.IsStranger() {
		end, err := caller.BeginStrangerCall(m.Lasting)
		if err != nil {
			return err
		}
		defer end()
		c.requestBytesMax = min(c.requestBytesMax, authn.StrangerRequestBytesMax)
	}
	c.Caller, c.transport = caller, transportOf(ctx)
	c.Memory = s.cfg.Budget(ctx).Connection(connectionOf(ctx)).NewReservation()
	defer c.Memory.Close()
	if c.transport.RecvCompress() != "" {
		_ = grpc.SetSendCompressor(ctx, encoding.Identity) // fails only after a response
	}
	defer c.Cancel(nil)
	if m.Waits {
		c.AllowCancel()
		defer caller.OnLoss(c.cancel)()
	}
	if err := s.cfg.Serve(c, (*Call).handle); err != nil {
		s.delayRefusal(c, err)
		return c.statusOf(err)
	}
	return nil
}

func (c *Call) handle() error {
	bytes := StreamCallBytes
	if c.Method.Unary {
		bytes = unaryCallBytes
	}
	if c.Method.Lasting {
		lasting := &c.Memory.Connection().Lasting
		open := lasting.Add(1)
		defer lasting.Add(-1)
		if open <= freeLastingStreams {
			bytes = 0
		}
	}
	if err := c.Memory.Reserve(bytes); err != nil {
		return err
	}
	return c.Method.handle(c)
}

// admitAgain returns the refusal that the call would get if it began now, or nil. It is for a call whose only write was
// refused because its caller had lost a right.
func (c *Call) admitAgain() error {
	caller, err := c.server.cfg.Identify(c.Context, c.Method.Name)
	if err != nil {
		return err
	}
	c.Caller = caller
	return c.server.cfg.Admit(c, c.request)
}

// statusOf withholds the error of a handler from a caller who has lost a right. An error tells of keys like a response,
// for example by the branch that a transaction has taken. One without an outcome does not, and must not wait for a
// stale node once more.
func (c *Call) statusOf(err error) error {
	statusOf := c.server.cfg.Status
	if ended := c.stream.Context().Err(); ended != nil {
		return status.FromContextError(ended).Err()
	} else if c.Err() != nil {
		return statusOf(c, context.Cause(c))
	}
	if c.request != nil && errors.Is(err, authn.ErrWriteRefused) && !errors.Is(err, shard.ErrUndetermined) {
		return statusOf(c, cmp.Or(c.admitAgain(), authn.ErrWriteRefused))
	}
	err = statusOf(c, err)
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Unknown {
		return err
	}
	if why := c.checkCaller(); why != nil {
		return statusOf(c, withheldError{why})
	}
	return err
}
