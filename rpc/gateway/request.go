package gateway

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"net/http"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/httpport"
)

const (
	// requestBytesMax has room for the largest request of gRPC in base64.
	requestBytesMax = 10 << 20
	// readAheadBytes are read before they count. They are part of what the budget charges for an open call.
	readAheadBytes = 4 << 10
	// decodedFieldBytes is what a field may cost once it is decoded.
	decodedFieldBytes = 128
)

const (
	whitespace = " \t\r\n"
	// byteOrderMark begins the files of some editors, which `curl -d @FILE` sends as they are.
	byteOrderMark = "\uFEFF"
)

// requestReader cuts a body into requests.
type requestReader struct {
	body     body
	buffered *bufio.Reader
	length   int64                               // of the body; -1: unknown
	count    int                                 // of the requests that were read
	encoded  []byte                              // the last one, as protobuf
	check    func(text []byte, fields int) error // see BeforeConversion; may be nil
}

func (r *requestReader) open(request *http.Request, control *http.ResponseController) {
	r.body.source, r.body.control, r.length = request.Body, control, request.ContentLength
	r.body.finished.Store(r.length == 0)
	size := int64(readAheadBytes)
	if r.length >= 0 {
		size = min(size, r.length)
	}
	r.buffered = bufio.NewReaderSize(&r.body, int(size))
}

// ReadMessageHeader reads the next request, and fills in the prefix that it would have in gRPC. It returns io.EOF after the last one.
func (t transport) ReadMessageHeader(prefix []byte) error {
	t.reading.Lock()
	defer t.reading.Unlock()
	r := &t.requests
	switch {
	case t.ended.Load():
		return errEnded
	case r.count > 0 && !t.endpoint.ClientStreams:
		return io.EOF
	}
	r.count++
	memory := t.gateway.newReservation(t.ctx)
	defer memory.Close() // the caller reserves the encoded request
	read := r.only
	if t.endpoint.ClientStreams {
		read = r.next
	}
	text, fields, err := read(bytesMaxOf(t.ctx), memory)
	if err == nil && r.check != nil {
		err = r.check(text, fields)
	}
	if err != nil {
		return err
	}
	if err := memory.Reserve(2*len(text) + fields*decodedFieldBytes); err != nil {
		return err
	}
	if r.encoded, err = toProtobuf(text, t.endpoint.request); err != nil {
		return err
	}
	prefix[0] = 0 // not compressed
	binary.BigEndian.PutUint32(prefix[1:], uint32(len(r.encoded)))
	return nil
}

// BeforeConversion implements rpc.JSONTransport.
func (t transport) BeforeConversion(check func(text []byte, fields int) error) {
	t.requests.check = check
}

// Read returns the request of the last ReadMessageHeader.
func (t transport) Read(int) (mem.BufferSlice, error) {
	encoded := t.requests.encoded
	t.requests.encoded = nil
	return mem.BufferSlice{mem.SliceBuffer(encoded)}, nil
}

// RecvCompress returns the name of the requests' compression, which is none.
func (t transport) RecvCompress() string { return "" }

// bytesMaxOf returns the bound of a request on the connection of a call.
func bytesMaxOf(ctx context.Context) int {
	if httpport.IsStranger(ctx) {
		return authn.StrangerRequestBytesMax
	}
	return requestBytesMax
}

// only returns the request of a method that takes one. As in etcd, an empty body is an empty request, and what follows the request
// is ignored.
func (r *requestReader) only(bytesMax int, memory Reservation) (text []byte, fields int, err error) {
	if r.length > int64(bytesMax) {
		return nil, 0, rpctypes.ErrGRPCRequestTooLarge
	}
	r.body.beginRequest()
	if text, fields, err = r.scan(bytesMax, memory); err == io.EOF {
		return []byte("{}"), 0, nil
	} else if err != nil {
		return nil, 0, err
	}
	switch _, err := r.buffered.Discard(bytesMax - len(text) + 1); err {
	case io.EOF:
		return text, fields, nil
	case nil:
		return nil, 0, rpctypes.ErrGRPCRequestTooLarge
	default:
		return nil, 0, err
	}
}

// next returns the next request of a stream, or io.EOF. It waits for its first byte as long as the client likes.
func (r *requestReader) next(bytesMax int, memory Reservation) (text []byte, fields int, err error) {
	defer r.body.endRequest()
	return r.scan(bytesMax, memory)
}

// scan returns the next JSON object, or io.EOF if only whitespace is left. The object is not checked, but its brackets are balanced.
func (r *requestReader) scan(bytesMax int, memory Reservation) (text []byte, fields int, err error) {
	var s scanner
	if r.count == 1 {
		if err := r.skipByteOrderMark(); err != nil {
			return nil, 0, err
		}
	}
	for total := 0; ; {
		if _, err := r.buffered.Peek(1); err == io.EOF && text != nil {
			return nil, 0, syntaxError(text, errCutShort)
		} else if err != nil {
			return nil, 0, err
		}
		piece, _ := r.buffered.Peek(r.buffered.Buffered())
		skipped := 0
		if text == nil {
			skipped = len(piece) - len(bytes.TrimLeft(piece, whitespace))
		}
		n, complete, err := s.scan(piece[skipped:])
		if total += skipped + n; total > bytesMax {
			err = rpctypes.ErrGRPCRequestTooLarge
		}
		if err == nil && n > 0 {
			r.body.beginRequest()
			text, err = appendCounted(text, piece[skipped:skipped+n], bytesMax, memory)
		}
		_, _ = r.buffered.Discard(skipped + n) // they are buffered
		if complete || err != nil {
			return text, s.fields, err
		}
	}
}

func (r *requestReader) skipByteOrderMark() error {
	if first, err := r.buffered.Peek(1); err != nil || first[0] != byteOrderMark[0] {
		return err
	}
	r.body.beginRequest()
	start, err := r.buffered.Peek(len(byteOrderMark))
	if string(start) == byteOrderMark {
		_, err = r.buffered.Discard(len(start))
	}
	if err == io.EOF { // the decoder refuses these bytes
		return nil
	}
	return err
}

// appendCounted is append, but reserves what it allocates. Memory follows the bytes that arrive, not the length that the client
// has announced. Otherwise a few silent connections could take the whole budget.
func appendCounted(text, piece []byte, bytesMax int, memory Reservation) ([]byte, error) {
	if needed := len(text) + len(piece); needed > cap(text) {
		size := min(max(needed, 2*cap(text)), bytesMax)
		if err := memory.Reserve(size); err != nil {
			return nil, err
		}
		memory.Release(cap(text))
		text = append(make([]byte, 0, size), text...)
	}
	return append(text, piece...), nil
}

// toProtobuf returns the protobuf encoding of a message in JSON. Its errors have etcd's texts.
func toProtobuf(text []byte, kind protoreflect.MessageType) ([]byte, error) {
	request := kind.New().Interface()
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true, AllowPartial: true}).Unmarshal(text, request); err != nil {
		return nil, syntaxError(text, status.Error(codes.InvalidArgument, err.Error()))
	}
	return proto.Marshal(request)
}

// syntaxError returns the first syntax error in text as a status, or otherwise.
func syntaxError(text []byte, otherwise error) error {
	if err, ok := json.NewDecoder(bytes.NewReader(text)).Decode(&struct{}{}).(*json.SyntaxError); ok {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return otherwise
}
