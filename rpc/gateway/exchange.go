package gateway

// Invariant: nothing uses a request's body or its ResponseWriter after ServeHTTP has returned.
//
// The handler of a stream returns when its call is cancelled, while its goroutines may still wait in a read or a write. gRPC ends
// these by closing the stream. Here end gives the connection deadlines, and waits for both directions.

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/rpc"
)

// lingerTimeout is how long a call that has ended waits for its client: to read a response that is being written, and to finish
// its body. To close a connection with unread bytes resets it, and the client would lose the error.
const lingerTimeout = time.Second

// exchange is one request with its response. It is the grpc.ServerStream of a call, and through transport the source of its requests.
type exchange struct {
	ctx      context.Context
	gateway  *Gateway
	endpoint *endpoint
	control  *http.ResponseController
	http1    bool
	ended    atomic.Bool

	reading  sync.Mutex
	requests requestReader

	writing sync.Mutex
	w       http.ResponseWriter
	began   bool // the head of the response is written
}

func newExchange(ctx context.Context, g *Gateway, e *endpoint, w http.ResponseWriter, r *http.Request) *exchange {
	x := &exchange{gateway: g, endpoint: e, control: http.NewResponseController(w), http1: r.ProtoMajor == 1, w: w}
	x.ctx = grpc.NewContextWithServerTransportStream(ctx, transport{x})
	x.requests.open(r, x.control)
	_ = x.control.EnableFullDuplex() // net/http's server has it
	return x
}

// end writes the status of the call, unless it is OK.
func (x *exchange) end(err error) {
	x.ended.Store(true)
	if failure := x.requests.body.failure.Load(); failure != nil {
		err = *failure // net/http has cancelled the context, and the handler reports only that
	}
	if !x.writing.TryLock() {
		_ = x.control.SetWriteDeadline(time.Now().Add(lingerTimeout))
		x.writing.Lock()
		_ = x.control.SetWriteDeadline(time.Time{}) // the last chunk may follow later than that
	}
	defer x.writing.Unlock()
	x.writeStatus(err)
	unfinished := x.requests.body.linger() && x.control.Flush() == nil
	x.reading.Lock()
	defer x.reading.Unlock()
	if unfinished {
		x.requests.body.drain()
	}
}

// writeStatus ignores errors: they mean that the caller has left.
func (x *exchange) writeStatus(err error) {
	began := !x.begin()
	switch {
	case err == nil:
	case !x.endpoint.ServerStreams && !began:
		Refuse(x.w, err)
	case x.endpoint.ServerStreams:
		line, httpCode := errorLine(err)
		if !began {
			writeHead(x.w, httpCode)
		}
		_, _ = x.w.Write(line)
		_ = x.control.Flush() // makes it a chunk, which is all that some clients read of a stream
	}
}

// begin reports whether the head of the response is still to be written, which the caller then does.
func (x *exchange) begin() bool {
	if x.began {
		return false
	}
	x.began = true
	if x.http1 && !x.requests.body.finished.Load() { // otherwise the rest of the body could be taken for the next request
		x.w.Header().Set("Connection", "close")
	}
	return true
}

// Context implements grpc.ServerStream.
func (x *exchange) Context() context.Context { return x.ctx }

// SetHeader implements grpc.ServerStream. etcd's API has no metadata in responses.
func (x *exchange) SetHeader(metadata.MD) error { return nil }

// SendHeader implements grpc.ServerStream.
func (x *exchange) SendHeader(metadata.MD) error { return nil }

// SetTrailer implements grpc.ServerStream.
func (x *exchange) SetTrailer(metadata.MD) {}

// RecvMsg implements grpc.ServerStream.
func (x *exchange) RecvMsg(any) error {
	panic("package etcdapi reads the requests of " + x.endpoint.Method + " from the transport")
}

// transport is an exchange as a grpc.ServerTransportStream. request.go has its methods for reading.
type transport struct{ *exchange }

var (
	_ rpc.Transport     = transport{}
	_ rpc.JSONTransport = transport{}
)

// Method implements grpc.ServerTransportStream.
func (t transport) Method() string { return t.endpoint.Method }

// SetTrailer implements grpc.ServerTransportStream.
func (t transport) SetTrailer(metadata.MD) error { return nil }
