package gateway

import (
	"context"
	"encoding/base64"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/httpport"
)

// A line of a stream has its response between these.
const lineHead, lineTail = `{"result":`, "}\n"

// uncountedBytesMax is what a response may cost without a reservation. It is part of what the budget charges for an open call, so
// the answer to a write always fits.
const uncountedBytesMax = 4 << 10

// SendMsg implements grpc.ServerStream for a response that package rpc has encoded. It returns when the response is written.
func (x *exchange) SendMsg(response any) error {
	encoded := response.(mem.Buffer)
	encoded.Ref()
	defer encoded.Free()
	c := x.costOf(encoded.ReadOnlyData())
	if c.decoded+c.text > uncountedBytesMax {
		memory := x.gateway.newReservation(x.ctx)
		defer memory.Close()
		if memory.Reserve(c.decoded+c.text) != nil && !x.awaitCopy(response, c.decoded+c.text) {
			return errNoMemory
		}
	}
	text, err := x.translate(encoded.ReadOnlyData(), c)
	if err != nil {
		return err
	}
	if collected, ok := response.(rpc.StreamResponse); ok && x.endpoint.ServerStreams {
		return collected.WriteAs(transport{x}, text)
	}
	return x.write(text)
}

var _ rpc.Translator = transport{}

// TranslationBytes implements rpc.Translator.
func (t transport) TranslationBytes(encoded []byte) int {
	c := t.costOf(encoded)
	return c.decoded + c.text
}

// Translate implements rpc.Translator.
func (t transport) Translate(encoded []byte) ([]byte, error) {
	return t.translate(encoded, t.costOf(encoded))
}

// WriteTranslation implements rpc.Translator.
func (t transport) WriteTranslation(text []byte, progress func()) error {
	defer httpport.OnProgress(t.ctx, progress)()
	return t.write(text)
}

func (x *exchange) costOf(encoded []byte) (c cost) {
	c.add(encoded, x.endpoint.response.Descriptor())
	return c
}

func (x *exchange) translate(encoded []byte, c cost) ([]byte, error) {
	text := make([]byte, 0, len(lineHead)+c.text+len(lineTail))
	if x.endpoint.ServerStreams {
		text = append(text, lineHead...)
	}
	text, err := appendJSON(text, encoded, x.endpoint.response)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "the request was executed, but its response has no JSON: %v", err)
	}
	return text, nil
}

// awaitCopy waits until a response has room for further bytes beside the budget. It reports false if it never will.
func (x *exchange) awaitCopy(response any, bytes int) bool {
	large, ok := response.(interface {
		AwaitCopy(ctx context.Context, bytes int) error
	})
	return ok && large.AwaitCopy(x.ctx, bytes) == nil
}

func (x *exchange) write(text []byte) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	if x.ended.Load() {
		return errEnded
	}
	if !x.endpoint.ServerStreams {
		x.begin()
		return writeWhole(x.w, http.StatusOK, text)
	}
	if x.begin() {
		writeHead(x.w, http.StatusOK)
	}
	// One Write is one chunk. Some clients decode each chunk by itself.
	if _, err := x.w.Write(append(text, lineTail...)); err != nil {
		return err
	}
	return x.control.Flush()
}

// appendJSON appends the JSON of an encoded message.
func appendJSON(text, encoded []byte, kind protoreflect.MessageType) ([]byte, error) {
	response := kind.New().Interface()
	if err := proto.Unmarshal(encoded, response); err != nil {
		return nil, err
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true, AllowPartial: true}.MarshalAppend(text, response)
	return removeSpaces(text), err
}

// cost is an upper bound of the bytes that a response takes as a message and as JSON. The size of its encoding does not tell: the
// JSON of a short key is ten times as long.
type cost struct{ decoded, text int }

// add adds a message that the node itself has encoded.
func (c *cost) add(encoded []byte, kind protoreflect.MessageDescriptor) {
	const (
		punctuationBytes = len(`"":[""], `)
		numberBytes      = len("-9223372036854775808")
		escapeBytes      = len(`\u0000`)
	)
	c.decoded += decodedFieldBytes
	c.text += len("{}")
	for len(encoded) > 0 {
		number, wireType, tagBytes := protowire.ConsumeTag(encoded)
		field, value := kind.Fields().ByNumber(number), encoded[tagBytes:]
		encoded = value[protowire.ConsumeFieldValue(number, wireType, value):]
		if field == nil { // of a newer node's report; the JSON omits it
			c.decoded += len(value) - len(encoded)
			continue
		}
		c.text += len(field.Name()) + punctuationBytes
		if wireType != protowire.BytesType {
			c.text += numberBytes
			continue
		}
		switch value, _ = protowire.ConsumeBytes(value); field.Kind() {
		case protoreflect.MessageKind:
			c.add(value, field.Message())
		case protoreflect.BytesKind:
			c.decoded += len(value)
			c.text += base64.StdEncoding.EncodedLen(len(value))
		default:
			c.decoded += len(value)
			c.text += len(value) * escapeBytes
		}
	}
}
