package rpc

// Invariant: an answer is never refused because of what other calls hold.
//
// An answer grows in the budget of calls. If that has no room, it moves to the node's slot for a large answer (package
// admission). If the slot is taken, the call drops what it has collected, waits for the slot, and collects again. So a
// call that waits holds only its request.

import (
	"context"
	"io"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/calls"
)

// progressBytes is how much of an answer in the slot its client must read to show progress.
const progressBytes = 1 << 20

// CollectAnswer calls collect, and once more with the slot if Reserve had no room. collect then must have
// written nothing, and kept nothing of what it has reserved.
func CollectAnswer[T any](ctx context.Context, collect func() (T, error)) (T, error) {
	c := CallOf(ctx)
	if c == nil || (c.Method.Unary && c.Method.Waits) { // the wait for a lock would keep the slot
		return collect()
	}
	before := c.answerBytes
	c.collects = true
	answer, err := collect()
	if err != rpctypes.ErrGRPCRequestTooManyRequests {
		return answer, err
	}
	c.release(c.answerBytes - before)
	began := calls.Now()
	err = c.Memory.AwaitSlot(ctx)
	c.record.Waited(calls.Throttle, began)
	if err != nil {
		return answer, err
	}
	return collect()
}

// CollectPages is CollectAnswer for a stream that sends its answer in pages. Each response takes over what was reserved
// for it. collect goes on after the last page that it has sent, so it may be called many times.
func CollectPages(ctx context.Context, collect func() (sent bool, err error)) error {
	for {
		sent, err := CollectAnswer(ctx, collect)
		if !sent || err != rpctypes.ErrGRPCRequestTooManyRequests {
			return err
		}
		Release(ctx, AnswerBytes(ctx))
	}
}

// HoldsSlot reports whether the call of ctx has the slot. It must not wait for other calls then.
func HoldsSlot(ctx context.Context) bool {
	c := CallOf(ctx)
	return c != nil && c.Memory.HasSlot()
}

// AnswerBytes returns what the call of ctx has reserved within CollectAnswer.
func AnswerBytes(ctx context.Context) int {
	if c := CallOf(ctx); c != nil {
		return c.answerBytes
	}
	return 0
}

// disconnect closes the connection of a call. Nothing else makes gRPC drop a response that its client does not read.
func (c *Call) disconnect() {
	NoteRefusal(c, refusals.UnreadAnswer)
	if p, ok := peer.FromContext(c); ok {
		if connection, ok := p.LocalAddr.(io.Closer); ok {
			c.server.cfg.Log.Warn("closing a connection that is not reading a large response while other clients wait",
				"client", p.Addr)
			_ = connection.Close()
		}
	}
}

// Reserve counts memory that a call holds against the node's budget, until Release or the end of the handler. ctx is that of the
// call, or derived from it. The error is "too many requests" or admission.ErrAnswerTooLarge, which a call that has written
// something must not return. Messages that were sent count by themselves until they have left.
func Reserve(ctx context.Context, bytes int) error {
	c := CallOf(ctx)
	if c == nil {
		return nil
	}
	if !c.collects {
		return c.Memory.Reserve(bytes)
	}
	err := c.Memory.ReserveAnswer(bytes)
	switch err {
	case nil:
		c.answerBytes += bytes
	case admission.ErrAnswerTooLarge:
		NoteRefusal(c, refusals.AnswerTooLarge)
	}
	return err
}

// Release returns bytes of Reserve before the call ends. A stream does so for each message that it has sent.
func Release(ctx context.Context, bytes int) {
	if c := CallOf(ctx); c != nil {
		c.release(bytes)
	}
}

func (c *Call) release(bytes int) {
	c.Memory.Release(bytes)
	if c.collects {
		c.answerBytes -= bytes
	}
}

// ReserveScanSlot waits for a slot of the connection of a call. The caller calls release after the cluster's answer. It fails if the
// call has lost a right, so that its scans end.
func ReserveScanSlot(ctx context.Context) (release func(), err error) {
	return reserveScanSlot(ctx, admission.NoPacer)
}

func reserveScanSlot(ctx context.Context, pacer admission.PacerID) (release func(), err error) {
	c := CallOf(ctx)
	if c == nil {
		return func() {}, nil
	}
	began := calls.Now()
	release, err = c.Memory.Connection().ReserveScanSlot(ctx, pacer)
	c.record.Waited(calls.Throttle, began)
	c.place.WaitedForSlot(calls.Now() - began)
	if err != nil {
		return nil, err
	}
	if err := c.checkCaller(); err != nil {
		release()
		return nil, err
	}
	return release, nil
}
