package etcdapi

// Invariant: an answer is never refused because of what other calls hold.
//
// An answer grows in the budget of calls. If that has no room, it moves to the node's slot for a large answer (package
// admission). If the slot is taken, the call drops what it has collected, waits for the slot, and collects again. So a
// call that waits holds only its request.

import (
	"context"
	"io"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/internal/refusals"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

// progressBytes is how much of an answer in the slot its client must read to show progress.
const progressBytes = 1 << 20

// collectAnswer calls collect, and once more with the slot if Server.reserve had no room. collect then must have
// written nothing, and kept nothing of what it has reserved.
func collectAnswer[T any](ctx context.Context, collect func() (T, error)) (T, error) {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok || (c.method.unary && c.method.waits) { // the wait for a lock would keep the slot
		return collect()
	}
	before := c.answerBytes
	c.collects = true
	answer, err := collect()
	if err != rpctypes.ErrGRPCRequestTooManyRequests {
		return answer, err
	}
	c.release(c.answerBytes - before)
	if err := c.memory.AwaitSlot(ctx); err != nil {
		return answer, err
	}
	return collect()
}

// holdsSlot reports whether the call of ctx has the slot. It must not wait for other calls then.
func holdsSlot(ctx context.Context) bool {
	c, ok := ctx.Value(callKey{}).(*call)
	return ok && c.memory.HasSlot()
}

// isPageFull reports whether the answer of a call is so large that a range with a limit ends early, with "more".
func (s *Server) isPageFull(ctx context.Context) bool {
	c, ok := ctx.Value(callKey{}).(*call)
	return ok && c.collects && c.answerBytes > s.pageBytesMax
}

// disconnect closes the connection of a call. Nothing else makes gRPC drop a response that its client does not read.
func (c *call) disconnect() {
	noteRefusal(c, refusals.UnreadAnswer)
	if p, ok := peer.FromContext(c); ok {
		if connection, ok := p.LocalAddr.(io.Closer); ok {
			c.server.cfg.Log.Warn("closing a connection that does not read a large answer while others wait", "client", p.Addr)
			_ = connection.Close()
		}
	}
}

// AwaitCopy is admission.Reservation.AwaitCopy, for a transport that translates the response.
func (r *encodedResponse) AwaitCopy(ctx context.Context, bytes int) error {
	err := r.memory.AwaitCopy(ctx, bytes)
	if err == admission.ErrAnswerTooLarge {
		noteRefusal(r.call, refusals.AnswerTooLarge)
	}
	return err
}

// chunks divides a response that holds the slot. gRPC frees each chunk when it has written it, which shows progress.
func (r *encodedResponse) chunks() (chunks mem.BufferSlice) {
	for rest := r.SliceBuffer; len(rest) > 0 || chunks == nil; {
		n := min(len(rest), progressBytes)
		chunks, rest = append(chunks, responseChunk{rest[:n], r}), rest[n:]
	}
	r.memory.ExpectProgress(r.call.disconnect)
	return chunks
}

// responseChunk is a mem.Buffer that keeps its whole response.
type responseChunk struct {
	mem.SliceBuffer
	response *encodedResponse
}

// Ref implements mem.Buffer.
func (c responseChunk) Ref() { c.response.Ref() }

// Free implements mem.Buffer.
func (c responseChunk) Free() {
	c.response.Free()
	c.response.memory.ExpectProgress(c.response.call.disconnect)
}
