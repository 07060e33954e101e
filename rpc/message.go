package rpc

// Invariant: a request counts against the budget before it is read, and a response until gRPC has written or dropped it.
//
// gRPC by itself buffers a whole request before a handler learns its size, and its client sends all requests of a connection side
// by side. 1,000 puts of 4 MiB would take 4 GiB before the first one could be refused. And gRPC queues one response of any size
// for each stream, whether or not the client reads.

import (
	"encoding/binary"
	"io"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kiloraft/kiloraft/rpc/admission"
)

const (
	// QueuedBytes is what a message costs in a queue, beyond its encoding.
	QueuedBytes = 256
	// bufferBytes is what each buffer of Call.Tail costs: a slice and an interface.
	bufferBytes = 40
	// decodedFieldBytes is what a field may cost once it is decoded. On the wire it may have 2 bytes.
	decodedFieldBytes = 128
	// requestFieldsMax is enough for a transaction whose three lists are full, with all options set.
	requestFieldsMax = 400_000
	// requestDepthMax is more than the 128 nested transactions that etcd takes by default, with two messages each.
	requestDepthMax = 300
	// uncountedBytesMax is the size up to which a request is decoded without counting its fields first.
	uncountedBytesMax = 512
)

// readRequest returns the next request, or io.EOF. The call holds its length and QueuedBytes.
func (c *Call) readRequest() (mem.Buffer, error) {
	if err := c.transport.ReadMessageHeader(c.prefix[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(c.prefix[1:])
	if size > uint32(c.requestBytesMax) {
		return nil, ErrTooLarge
	}
	if err := c.Memory.Reserve(int(size) + QueuedBytes); err != nil {
		return nil, err
	}
	pieces, err := c.transport.Read(int(size))
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil, ErrMalformed
	} else if err != nil {
		return nil, err
	}
	defer pieces.Free()
	c.Method.ReceivedBytes.Add(uint64(size))
	if c.prefix[0] != 0 {
		defer c.Memory.Release(int(size))
		return c.inflate(pieces)
	}
	if c.Method.ClientStreams { // it waits in a queue, where it must not keep a larger buffer
		return mem.SliceBuffer(pieces.Materialize()), nil
	}
	return pieces.MaterializeToBuffer(mem.DefaultBufferPool()), nil
}

// receiveOnly reads and decodes the request of a method that takes one.
func (c *Call) receiveOnly(request any) error {
	converter, isJSON := c.transport.(JSONTransport)
	if isJSON {
		converter.BeforeConversion(func(text []byte, fields int) error {
			return c.enterWindow(c.Method.shape.describeJSON(text, fields), len(text))
		})
	}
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
	if !isJSON {
		if err := c.enterWindow(c.Method.shape.describeProtobuf(encoded.ReadOnlyData()), encoded.Len()); err != nil {
			return err
		}
	}
	_, err = c.decode(encoded.ReadOnlyData(), request.(proto.Message))
	return err
}

// decode decodes a request, which does not refer to encoded. It returns the bytes that the call now holds in addition.
func (c *Call) decode(encoded []byte, request proto.Message) (held int, err error) {
	if len(encoded) > uncountedBytesMax {
		fields := 0
		if err := countFields(encoded, request.ProtoReflect().Descriptor(), 0, &fields); err != nil {
			return 0, err
		}
		held = len(encoded) + fields*decodedFieldBytes
		if err := c.Memory.Reserve(held); err != nil {
			return 0, err
		}
	}
	if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(encoded, request) != nil {
		return held, ErrMalformed
	}
	c.recordRequest(request, len(encoded))
	if err := c.checkCaller(); err != nil || c.server.cfg.Admit == nil {
		return held, err
	}
	if !c.Method.Waits {
		c.request = request
	}
	return held, c.server.cfg.Admit(c, request)
}

// countFields adds the fields of an encoded message to count, nested ones too. It refuses too many, and too deep ones.
func countFields(encoded []byte, kind protoreflect.MessageDescriptor, depth int, count *int) error {
	if depth > requestDepthMax {
		return rpctypes.ErrGRPCTooManyOps // only transactions nest
	}
	for len(encoded) > 0 {
		number, wireType, tagBytes := protowire.ConsumeTag(encoded)
		if tagBytes < 0 || wireType == protowire.StartGroupType { // groups nest too, and proto3 has none
			return ErrMalformed
		}
		encoded = encoded[tagBytes:]
		valueBytes := protowire.ConsumeFieldValue(number, wireType, encoded)
		if valueBytes < 0 {
			return ErrMalformed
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

// TailedMessage is a response with more fields, which it encodes itself.
type TailedMessage interface {
	TailSize() int
	AppendTail([]byte) []byte
	// TailMemory returns the reservation in which the fields were collected, or nil.
	TailMemory() *admission.Reservation
}

// send encodes a response and queues it. The response of a unary call takes over the memory of the call, so a small one always fits.
func (c *Call) send(response proto.Message) error {
	if err := c.checkCaller(); err != nil {
		return withheldError{err}
	}
	size := proto.Size(response)
	tailed, hasTail := response.(TailedMessage)
	if hasTail {
		size += tailed.TailSize()
	}
	headBytes := size
	for _, b := range c.Tail {
		size += len(b)
	}
	if c.server.cfg.OnResponse != nil {
		c.server.cfg.OnResponse(c, response, size)
	}
	out := &encodedResponse{call: c, memory: c.Memory.Connection().NewReservation()}
	out.tail, c.Tail = c.Tail, nil
	bytes := size + QueuedBytes + len(out.tail)*bufferBytes
	var err error
	if c.Method.Unary || c.collects {
		err = out.takeOver(&c.Memory, bytes)
		if !c.Method.Unary { // its next page begins anew
			c.Memory.Release(max(c.answerBytes-bytes, 0))
			c.answerBytes = 0
			out.memory.MarkSending(c.receiver)
		}
	} else if hasTail && tailed.TailMemory() != nil {
		err = out.takeOver(tailed.TailMemory(), bytes)
		out.memory.MarkSending(c.receiver)
	} else if translator, ok := c.transport.(Translator); ok {
		return c.sendTranslated(translator, out, response, size)
	} else {
		err = c.awaitMemory(out, size, func() (int, error) { return bytes, nil })
	}
	if err != nil {
		out.memory.Close()
		return err
	}
	if c.Method.Unary {
		c.record.SendingOnly(describeResponse(response, size))
	} else {
		c.record.Sending(describeResponse(response, size))
		defer c.record.Sent()
	}
	if err = out.encode(response, headBytes); err == nil {
		c.Method.SentBytes.Add(uint64(size))
		err = c.stream.SendMsg(out)
	}
	if err != nil || out.copied || c.stream.Context().Err() != nil {
		out.memory.Close() // gRPC does not free what was queued after the stream was reset
	}
	return err
}

// takeOver reserves bytes for a response, first of the memory in which it was collected.
func (r *encodedResponse) takeOver(collected *admission.Reservation, bytes int) error {
	bytes, r.inSlot = collected.Transfer(&r.memory, bytes)
	if bytes > 0 && r.memory.Reserve(bytes) != nil {
		return ErrResponseDropped
	}
	return nil
}

// encode encodes a response whose size was just computed.
func (r *encodedResponse) encode(response proto.Message, size int) (err error) {
	r.SliceBuffer, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(make([]byte, 0, size), response)
	if tailed, ok := response.(TailedMessage); ok && err == nil {
		r.SliceBuffer = tailed.AppendTail(r.SliceBuffer)
	}
	return err
}
