package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/kiloraft/kiloraft/shard"
)

// RawSubtype is the content-subtype of raw streams. A server chooses the codec of a stream by
// it, so that protobuf services on the same server keep theirs.
const RawSubtype = "kiloraft-raw"

func init() { encoding.RegisterCodecV2(rawCodec{}) }

// rawCodec sends and receives frames as they are.
type rawCodec struct{}

// outgoing is a frame to be sent. gRPC returns its buffer to pool when it is written.
type outgoing struct {
	frame []byte
	pool  mem.BufferPool // may be nil
}

// incoming is a received frame.
type incoming struct {
	frame []byte
}

func (rawCodec) Name() string { return RawSubtype }

// Marshal passes the frame's own buffer to gRPC. Nothing is copied until the connection's write
// buffer.
func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	out, ok := v.(*outgoing)
	if !ok {
		return nil, fmt.Errorf("a raw stream carries frames, not %T", v)
	}
	return mem.BufferSlice{mem.NewBuffer(&out.frame, out.pool)}, nil
}

// Unmarshal copies the pieces of a frame into a new slice, so that the receiver can keep slices
// of it.
func (rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	in, ok := v.(*incoming)
	if !ok {
		return fmt.Errorf("a raw stream carries frames, not %T", v)
	}
	pieces := make([][]byte, len(data))
	for i := range data {
		pieces[i] = data[i].ReadOnlyData()
	}
	in.frame = bytes.Join(pieces, nil) // unlike data.Materialize, it does not clear the memory first
	return nil
}

// FramePool reuses the buffers of sent frames. The zero value is ready for use. It is safe for
// concurrent use.
type FramePool struct{ pool sync.Pool }

const (
	// framePoolBytesMin is the capacity of a new buffer. gRPC returns only buffers of more than
	// 1 KiB.
	framePoolBytesMin = 8 << 10
	// framePoolBytesMax is the largest capacity that is reused, so that the memory of a huge
	// frame is released.
	framePoolBytesMax = 2 << 20
)

// Buffer returns an empty slice, to which the caller appends a frame. The caller owns it until
// it is sent.
func (p *FramePool) Buffer() []byte {
	if b, ok := p.pool.Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, framePoolBytesMin)
}

// Recycle returns a buffer that was not sent to the pool.
func (p *FramePool) Recycle(b []byte) { p.Put(&b) }

// Get implements mem.BufferPool.
func (p *FramePool) Get(length int) *[]byte {
	b := p.Buffer()
	if cap(b) < length {
		b = make([]byte, length)
	}
	b = b[:length]
	return &b
}

// Put implements mem.BufferPool. gRPC calls it when a frame is written.
func (p *FramePool) Put(b *[]byte) {
	if cap(*b) >= framePoolBytesMin && cap(*b) <= framePoolBytesMax {
		p.pool.Put(b)
	}
}

// RawStream is one side of a bidirectional stream of frames. Frames arrive whole and in order,
// or the stream breaks. One goroutine may send while another one receives. More concurrent use
// is not safe.
type RawStream struct {
	stream interface { // grpc.ClientStream or grpc.ServerStream
		Context() context.Context
		SendMsg(m any) error
		RecvMsg(m any) error
	}
	closeSend func() error
}

// Context returns the context of the call. On the server it ends when the handler returns.
func (s *RawStream) Context() context.Context { return s.stream.Context() }

// Send sends a frame and takes ownership of its buffer. The buffer goes to pool, which may be
// nil, when it is written. Send waits while more than about 64 KiB of the stream are not yet
// written. It returns io.EOF if the other side has ended the stream. On the client, Receive then
// returns the reason.
func (s *RawStream) Send(frame []byte, pool *FramePool) error {
	out := &outgoing{frame: frame}
	if pool != nil {
		out.pool = pool
	}
	return s.stream.SendMsg(out)
}

// Receive waits for the next frame, which the caller owns. It returns io.EOF at the end of the
// stream, an error that wraps shard.ErrMalformed for a frame of more than bytesMax, and other
// errors as Error does.
func (s *RawStream) Receive(bytesMax int) ([]byte, error) {
	var in incoming
	if err := s.stream.RecvMsg(&in); err != nil {
		if err == io.EOF {
			return nil, err
		}
		return nil, Error(err)
	}
	if len(in.frame) > bytesMax {
		return nil, fmt.Errorf("%w: a frame of %d bytes, the limit of the stream is %d", shard.ErrMalformed, len(in.frame), bytesMax)
	}
	return in.frame, nil
}

// CloseSend ends the client's side of the stream. On a server it does nothing.
func (s *RawStream) CloseSend() error {
	if s.closeSend == nil {
		return nil
	}
	return s.closeSend()
}

func openRaw(ctx context.Context, conn grpc.ClientConnInterface, method string, opts []grpc.CallOption) (*RawStream, error) {
	opts = append([]grpc.CallOption{grpc.ForceCodecV2(rawCodec{}), grpc.CallContentSubtype(RawSubtype)}, opts...)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, opts...)
	if err != nil {
		return nil, Error(err)
	}
	return &RawStream{stream: stream, closeSend: stream.CloseSend}, nil
}
