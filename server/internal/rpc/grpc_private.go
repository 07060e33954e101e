package rpc

// This file has what we assume of gRPC beyond its promises. grpc_private_test.go fails with a version that breaks it.
//
//   - The stream of a call has the methods of Transport.
//   - A method that is described as a stream of one message each way is served as unary, without interceptors.
//   - A response's buffers are not copied. gRPC frees each one when it has written it.
//   - A call's peer has the net.Addr that LocalAddr of its connection has returned.

import (
	"context"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/internal/limits/refusals"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

// Transport is the part of a grpc.ServerTransportStream that reads the size of a message apart from its bytes.
type Transport interface {
	ReadMessageHeader(header []byte) error
	Read(bytes int) (mem.BufferSlice, error)
	RecvCompress() string
}

func transportOf(ctx context.Context) Transport {
	return grpc.ServerTransportStreamFromContext(ctx).(Transport)
}

// IsCompressed reports whether the requests of a call may be compressed.
func IsCompressed(ctx context.Context) bool {
	name := transportOf(ctx).RecvCompress()
	return name != "" && name != encoding.Identity
}

// Connection is the local address of a connection that tells of its end. A listener provides it, so that each connection has its
// own share of the budget.
type Connection interface {
	net.Addr
	// Closed returns a context that ends with the connection, always the same.
	Closed() context.Context
}

// connectionOf returns Connection.Closed for a call. All connections of another kind count as one.
func connectionOf(ctx context.Context) context.Context {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.LocalAddr.(Connection); ok {
			return c.Closed()
		}
	}
	return context.Background()
}

// encodedResponse is a mem.Buffer that holds memory of the budget while gRPC refers to it.
type encodedResponse struct {
	mem.SliceBuffer
	references atomic.Int32
	memory     admission.Reservation
	inSlot     bool // it was collected in the slot for a large answer
	call       *Call
}

// Ref implements mem.Buffer.
func (r *encodedResponse) Ref() { r.references.Add(1) }

// Free implements mem.Buffer.
func (r *encodedResponse) Free() {
	if r.references.Add(-1) == 0 {
		r.memory.Close()
	}
}

// responseCodec is gRPC's codec for protobuf, but passes an encodedResponse as it is.
type responseCodec struct{ encoding.CodecV2 }

func init() { encoding.RegisterCodecV2(responseCodec{encoding.GetCodecV2(protocodec.Name)}) }

// Marshal implements encoding.CodecV2.
func (c responseCodec) Marshal(message any) (mem.BufferSlice, error) {
	r, ok := message.(*encodedResponse)
	if !ok {
		return c.CodecV2.Marshal(message)
	}
	buffers := mem.BufferSlice{r}
	if r.inSlot {
		buffers = r.chunks()
	}
	buffers.Ref()
	return buffers, nil
}

// AwaitCopy is admission.Reservation.AwaitCopy, for a transport that translates the response.
func (r *encodedResponse) AwaitCopy(ctx context.Context, bytes int) error {
	err := r.memory.AwaitCopy(ctx, bytes)
	if err == admission.ErrAnswerTooLarge {
		NoteRefusal(r.call, refusals.AnswerTooLarge)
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
