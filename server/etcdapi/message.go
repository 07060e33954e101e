package etcdapi

// Invariant: a request counts against the budget before it is read, and a response until gRPC has written or dropped it.
//
// gRPC by itself buffers a whole request before a handler learns its size, and its client sends all requests of a connection side
// by side. 1,000 puts of 4 MiB would take 4 GiB before the first one could be refused. And gRPC queues one response of any size
// for each stream, whether or not the client reads.

import (
	"encoding/binary"
	"io"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// requestBytesMax leaves space for what a command adds to a request.
	requestBytesMax = shard.RequestBytesMax - 1<<20
	// queuedBytes is what a message costs in a queue, beyond its encoding.
	queuedBytes = 256
	// decodedFieldBytes is what a field may cost once it is decoded. On the wire it may have 2 bytes.
	decodedFieldBytes = 128
	// requestFieldsMax is far more than the largest transaction has.
	requestFieldsMax = 100_000
	// requestDepthMax is more than the 128 nested transactions that etcd takes by default, with two messages each.
	requestDepthMax = 300
	// uncountedBytesMax is the size up to which a request is decoded without counting its fields first.
	uncountedBytesMax = 512
)

var (
	errMalformed = status.Error(codes.InvalidArgument, "the request is malformed: it is not a protobuf message of the method's type")
	errNotOne    = status.Error(codes.InvalidArgument, "the method takes exactly one request")
	// errResponseDropped is Unavailable because a write may have happened, and because clients then resume their watches.
	errResponseDropped = status.Error(codes.Unavailable, "the request was carried out, but the node has no memory for its response; read earlier responses, or ask for less")
)

// transportStream is the part of gRPC's stream that reads the size of a message apart from its bytes. gRPC does not promise these
// methods. With a version that lacks them every test of a call fails.
type transportStream interface {
	ReadMessageHeader(header []byte) error
	Read(bytes int) (mem.BufferSlice, error)
	RecvCompress() string
}

// readRequest returns the next request, or io.EOF. The call holds its length and queuedBytes.
func (c *call) readRequest() (mem.Buffer, error) {
	if err := c.transport.ReadMessageHeader(c.prefix[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(c.prefix[1:])
	if size > uint32(c.requestBytesMax) {
		return nil, c.tooLarge()
	}
	if err := c.memory.Reserve(int(size) + queuedBytes); err != nil {
		return nil, err
	}
	pieces, err := c.transport.Read(int(size))
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil, errMalformed
	} else if err != nil {
		return nil, err
	}
	defer pieces.Free()
	if c.prefix[0] != 0 {
		defer c.memory.Release(int(size))
		return c.inflate(pieces)
	}
	if c.method.clientStreams { // it waits in a queue, where it must not keep a larger buffer
		return mem.SliceBuffer(pieces.Materialize()), nil
	}
	return pieces.MaterializeToBuffer(mem.DefaultBufferPool()), nil
}

// tooLarge returns the status of a request above the call's bound. A guest's has gRPC's code for that.
func (c *call) tooLarge() error {
	if c.method.guest {
		return status.Errorf(codes.ResourceExhausted, "the request has more than %d bytes; send less in one call", c.requestBytesMax)
	}
	return rpctypes.ErrGRPCRequestTooLarge
}

// receiveOnly reads and decodes the request of a method that takes one.
func (c *call) receiveOnly(request any) error {
	encoded, err := c.readRequest()
	if err == io.EOF {
		return errNotOne
	} else if err != nil {
		return err
	}
	defer encoded.Free()
	if err := c.transport.ReadMessageHeader(c.prefix[:]); err == nil {
		return errNotOne
	} else if err != io.EOF {
		return err
	}
	_, err = c.decode(encoded.ReadOnlyData(), request.(proto.Message))
	return err
}

// decode decodes a request, which does not refer to encoded. It returns the bytes that the call now holds in addition.
func (c *call) decode(encoded []byte, request proto.Message) (held int, err error) {
	if len(encoded) > uncountedBytesMax {
		fields := 0
		if err := countFields(encoded, request.ProtoReflect().Descriptor(), 0, &fields); err != nil {
			return 0, err
		}
		held = len(encoded) + fields*decodedFieldBytes
		if err := c.memory.Reserve(held); err != nil {
			return 0, err
		}
	}
	if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(encoded, request) != nil {
		return held, errMalformed
	}
	if err := c.authorize(request); err != nil {
		return held, err
	}
	return held, c.chargeRequest(request)
}

// countFields adds the fields of an encoded message to count, nested ones too. It refuses too many, and too deep ones.
func countFields(encoded []byte, kind protoreflect.MessageDescriptor, depth int, count *int) error {
	if depth > requestDepthMax {
		return rpctypes.ErrGRPCTooManyOps // only transactions nest
	}
	for len(encoded) > 0 {
		number, wireType, tagBytes := protowire.ConsumeTag(encoded)
		if tagBytes < 0 || wireType == protowire.StartGroupType { // groups nest too, and proto3 has none
			return errMalformed
		}
		encoded = encoded[tagBytes:]
		valueBytes := protowire.ConsumeFieldValue(number, wireType, encoded)
		if valueBytes < 0 {
			return errMalformed
		}
		if field := kind.Fields().ByNumber(number); field != nil && wireType == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(encoded)
			if field.IsPacked() {
				*count += len(value)
			} else if field.Message() != nil {
				if err := countFields(value, field.Message(), depth+1, count); err != nil {
					return err
				}
			}
		}
		if *count++; *count > requestFieldsMax {
			return rpctypes.ErrGRPCRequestTooLarge
		}
		encoded = encoded[valueBytes:]
	}
	return nil
}

// tailedMessage is a message with more fields, which it encodes itself.
type tailedMessage interface {
	tailSize() int
	appendTail([]byte) []byte
}

// send encodes a response and queues it. The response of a unary call takes over the memory of the call, so a small one always fits.
func (c *call) send(stream grpc.ServerStream, response proto.Message) error {
	if err := c.checkCaller(); err != nil {
		return c.withheld(err)
	}
	size := proto.Size(response)
	tailed, hasTail := response.(tailedMessage)
	if hasTail {
		size += tailed.tailSize()
	}
	c.chargeResponse(response, size)
	out := &encodedResponse{call: c, memory: c.memory.Connection().NewReservation()}
	missing := size + queuedBytes
	if source := c.memoryOf(response); source != nil {
		missing, out.inSlot = source.Transfer(&out.memory, missing)
	}
	if missing > 0 && out.memory.Reserve(missing) != nil {
		out.memory.Close()
		return errResponseDropped
	}
	var err error
	if out.SliceBuffer, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(make([]byte, 0, size), response); err == nil {
		if hasTail {
			out.SliceBuffer = tailed.appendTail(out.SliceBuffer)
		}
		err = stream.SendMsg(out)
	}
	if err != nil || stream.Context().Err() != nil {
		out.memory.Close() // gRPC does not free what was queued after the stream was reset
	}
	return err
}

// memoryOf returns the reservation in which a response was collected, or nil.
func (c *call) memoryOf(response proto.Message) *admission.Reservation {
	if c.method.unary || c.collects {
		return &c.memory
	}
	if events, ok := response.(*eventsResponse); ok {
		return events.joined.memory
	}
	return nil
}

// encodedResponse is a mem.Buffer that holds memory of the budget while gRPC refers to it.
type encodedResponse struct {
	mem.SliceBuffer
	references atomic.Int32
	memory     admission.Reservation
	inSlot     bool // it was collected in the slot for a large answer
	call       *call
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
