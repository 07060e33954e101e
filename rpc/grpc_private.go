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
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/rpc/admission"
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
	tail       []mem.SliceBuffer // follows SliceBuffer
	references atomic.Int32
	memory     admission.Reservation
	inSlot     bool // it was collected in the slot for a large answer
	copied     bool // gRPC never refers to it
	call       *Call
	receiver   *admission.Receiver // nil unless gRPC has it as the response of a stream
}

// ReadOnlyData implements mem.Buffer. It joins the buffers, for a transport that translates the response.
func (r *encodedResponse) ReadOnlyData() []byte {
	if len(r.tail) > 0 {
		r.SliceBuffer, r.tail = slices.Concat(slices.Insert(r.tail, 0, r.SliceBuffer)...), nil
	}
	return r.SliceBuffer
}

// Len implements mem.Buffer.
func (r *encodedResponse) Len() int { return len(r.ReadOnlyData()) }

// Ref implements mem.Buffer.
func (r *encodedResponse) Ref() { r.references.Add(1) }

// Free implements mem.Buffer.
func (r *encodedResponse) Free() {
	if r.references.Add(-1) == 0 {
		r.memory.Close()
		if r.receiver != nil {
			r.receiver.EndResponse()
		}
	}
}

// ProtoReflect is for a server without CodecOption, whose codec copies the response. The budget does not count that copy.
func (r *encodedResponse) ProtoReflect() protoreflect.Message {
	r.copied = true
	m := new(emptypb.Empty).ProtoReflect()
	m.SetUnknown(protoreflect.RawFields(r.ReadOnlyData()))
	return m
}

// CodecOption lets a server send responses without a copy. The codecs of the process stay as they are.
func CodecOption() grpc.ServerOption {
	return grpc.ForceServerCodecV2(serverCodec{encoding.GetCodecV2(protocodec.Name), encoding.GetCodecV2(api.RawSubtype)})
}

// serverCodec passes an encodedResponse as it is. For any other message its type chooses the codec.
type serverCodec struct{ protobuf, raw encoding.CodecV2 }

func (c serverCodec) of(message any) encoding.CodecV2 {
	if _, ok := message.(proto.Message); ok {
		return c.protobuf
	}
	return c.raw
}

// Name implements encoding.CodecV2.
func (serverCodec) Name() string { return protocodec.Name }

// Unmarshal implements encoding.CodecV2.
func (c serverCodec) Unmarshal(data mem.BufferSlice, message any) error {
	return c.of(message).Unmarshal(data, message)
}

// Marshal implements encoding.CodecV2.
func (c serverCodec) Marshal(message any) (mem.BufferSlice, error) {
	r, ok := message.(*encodedResponse)
	if !ok {
		return c.of(message).Marshal(message)
	}
	if r.call.receiver != nil {
		r.receiver = r.call.receiver
		r.receiver.BeginResponse()
	}
	buffers := r.buffers()
	r.expectProgress()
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

// buffers returns the response for gRPC, which frees each buffer when it has written it. The last one keeps the
// reservation. So does one after every chunk, whose end shows progress.
func (r *encodedResponse) buffers() mem.BufferSlice {
	chunkBytes := progressBytes
	if r.receiver != nil {
		chunkBytes = streamProgressBytes
	}
	if !r.inSlot && len(r.tail) == 0 && (r.receiver == nil || len(r.SliceBuffer) <= chunkBytes) {
		return mem.BufferSlice{r}
	}
	size := len(r.SliceBuffer)
	for _, b := range r.tail {
		size += len(b)
	}
	buffers, room := make(mem.BufferSlice, 0, 1+len(r.tail)+size/chunkBytes), chunkBytes
	add := func(b *mem.SliceBuffer) {
		for len(*b) > room {
			buffers = append(buffers, responseChunk{(*b)[:room], r})
			b, room = new((*b)[room:]), chunkBytes
		}
		buffers, room = append(buffers, b), room-len(*b) // a pointer needs no allocation
	}
	add(&r.SliceBuffer)
	for i := range r.tail {
		add(&r.tail[i])
	}
	last := &buffers[len(buffers)-1]
	*last = responseChunk{(*last).ReadOnlyData(), r}
	return buffers
}

func (r *encodedResponse) expectProgress() {
	if r.inSlot {
		r.memory.ExpectProgress(r.call.disconnect)
	}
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
	c.response.expectProgress()
	if receiver := c.response.receiver; receiver != nil {
		receiver.NoteProgress()
	}
}
