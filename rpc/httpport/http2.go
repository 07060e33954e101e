package httpport

import (
	"net/http"
	"strings"
	"sync"
	"time"
)

// http2Config has the pings of gRPC's server, which keep a quiet stream open through a load balancer.
var http2Config = http.HTTP2Config{
	MaxConcurrentStreams: 1024,     // a proxy opens another connection for more
	MaxReadFrameSize:     16 << 10, // the header of a frame alone makes net/http allocate this much
	// A few requests that nobody reads do not hold up the others.
	MaxReceiveBufferPerStream: 256 << 10, MaxReceiveBufferPerConnection: 2 << 20,
	WriteByteTimeout: StallTimeout,
	SendPingTimeout:  20 * time.Second, PingTimeout: 2 * time.Hour,
}

// byProtocol returns the handler of all requests.
//
// A stranger that speaks HTTP/2 is not dismissed after one answer, because that would refuse its other streams, and a proxy cannot
// send them again. The port asks it to leave like one of gRPC.
func (s *Server) byProtocol() http.Handler {
	http1 := s.trackWebSockets(dismissStrangers(s.cfg.Handler))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, ok := r.Context().Value(bridgeKey{}).(*bridge)
		if !ok {
			http1.ServeHTTP(w, r)
			return
		}
		if !s.streams.begin() {
			return // the connection is closed
		}
		defer s.streams.running.Done()
		chargeStranger(r.Context(), strangerStreamBytes)
		defer chargeStranger(r.Context(), -strangerStreamBytes)
		// No browser speaks gRPC, so no request of one evades SameOrigin.
		if strings.HasPrefix(r.Header.Get("Content-Type"), grpcContentType) && r.Header["Origin"] == nil {
			b.ServeHTTP(w, r)
			return
		}
		stream := &stallWriter{ResponseWriter: w, control: http.NewResponseController(w)}
		s.cfg.Handler.ServeHTTP(stream, r.WithContext(stream.addTo(r.Context())))
		stream.limit(time.Now().Add(StallTimeout)) // for what net/http has buffered
	})
}

// streams counts the handlers for which net/http does not wait: those of HTTP/2, and of WebSockets.
type streams struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// begin counts a handler, unless wait was called.
func (s *streams) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.running.Add(1)
	}
	return !s.closed
}

func (s *streams) wait() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.running.Wait()
}

// stallWriter is to a stream of HTTP/2 what a stallConn is to a connection. A stream's deadline ends it even while nothing is
// written, so it is set only during a write.
type stallWriter struct {
	http.ResponseWriter
	progressHook
	control *http.ResponseController // of ResponseWriter

	mu       sync.Mutex
	deadline time.Time // of SetWriteDeadline; while there is one, it applies instead of StallTimeout
}

// SetWriteDeadline is for http.ResponseController.
func (w *stallWriter) SetWriteDeadline(deadline time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deadline = deadline
	return w.control.SetWriteDeadline(deadline)
}

func (w *stallWriter) limit(deadline time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.deadline.IsZero() {
		_ = w.control.SetWriteDeadline(deadline) // HTTP/2 has no error for it
	}
}

// Write implements http.ResponseWriter.
func (w *stallWriter) Write(p []byte) (written int, err error) {
	defer w.limit(time.Time{})
	for written < len(p) && err == nil {
		w.limit(time.Now().Add(StallTimeout))
		var n int
		n, err = w.ResponseWriter.Write(p[written:min(written+pieceBytes, len(p))])
		written += n
		w.noteProgress()
	}
	return written, err
}

// FlushError is for http.ResponseController.
func (w *stallWriter) FlushError() error {
	w.limit(time.Now().Add(StallTimeout))
	defer w.limit(time.Time{})
	return w.control.Flush()
}

// Unwrap is for http.ResponseController.
func (w *stallWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
