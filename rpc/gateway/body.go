package gateway

import (
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/rpc/httpport"
)

// byteTime is what each byte adds to the time that a request may take. It stands for 64 KiB per second.
const byteTime = time.Second / (64 << 10)

// body is the body of an HTTP request, with deadlines. One goroutine reads, and another one may call linger.
type body struct {
	source   io.Reader
	control  *http.ResponseController
	finished atomic.Bool           // net/http then waits for the end of the connection, which a deadline would feign
	failure  atomic.Pointer[error] // of the first read that has failed
	deadline time.Time             // of the request that is being read; zero between the requests of a stream

	mu        sync.Mutex
	lingering bool
}

// beginRequest starts the time for a request, unless it runs.
func (b *body) beginRequest() {
	if b.deadline.IsZero() {
		b.deadline = time.Now().Add(httpport.RequestTimeout)
	}
}

func (b *body) endRequest() { b.deadline = time.Time{} }

// Read implements io.Reader. Its errors are io.EOF and statuses.
func (b *body) Read(p []byte) (int, error) {
	if b.finished.Load() {
		return 0, io.EOF
	}
	b.mu.Lock()
	if !b.lingering {
		_ = b.control.SetReadDeadline(b.deadline) // if the connection is closed, Read says so
	}
	b.mu.Unlock()
	n, err := b.source.Read(p)
	if !b.deadline.IsZero() {
		b.deadline = b.deadline.Add(time.Duration(n) * byteTime)
	}
	switch failure, ok := errors.AsType[net.Error](err); {
	case err == io.EOF:
		b.finished.Store(true)
		return n, err
	case ok && failure.Timeout():
		err = errTooSlow
	case err != nil:
		err = status.Error(codes.InvalidArgument, err.Error())
	default:
		return n, nil
	}
	b.failure.CompareAndSwap(nil, new(err))
	return n, err
}

// linger reports whether the body is unfinished. Then all reads end after lingerTimeout, also one that waits.
func (b *body) linger() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lingering = !b.finished.Load(); b.lingering {
		_ = b.control.SetReadDeadline(time.Now().Add(lingerTimeout))
	}
	return b.lingering
}

// drain discards the rest, after linger.
func (b *body) drain() { _, _ = io.Copy(io.Discard, b) }
