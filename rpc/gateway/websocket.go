package gateway

// A WebSocket is one call. Its messages become the body of the request, and each line of the response becomes a
// message. So it runs as any other exchange, with the same bounds.

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
)

// A browser cannot set a WebSocket's headers. So etcd also takes a token as the subprotocol after this one, or as a
// cookie.
const (
	bearerProtocol = "Bearer"
	tokenCookie    = "token"
)

// withWebSocketToken returns a request that has its token in the header Authorization.
func withWebSocketToken(r *http.Request) *http.Request {
	protocol, token, _ := strings.Cut(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), ","), ",")
	if strings.TrimSpace(protocol) != bearerProtocol {
		token = protocol // as in etcd, it may stand alone
	}
	if cookie, err := r.Cookie(tokenCookie); err == nil {
		token = cookie.Value
	}
	if token != "" && r.Header["Authorization"] == nil {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", strings.TrimSpace(token))
	}
	return r
}

// serveWebSocket returns when the connection is closed. httpport.SameOrigin has refused the pages of other sites.
func (g *Gateway) serveWebSocket(ctx context.Context, e *endpoint, w http.ResponseWriter, r *http.Request) {
	upgrade := &hijacker{ResponseWriter: w}
	conn, err := websocket.Accept(upgrade, r, &websocket.AcceptOptions{Subprotocols: []string{bearerProtocol}})
	if err != nil {
		return // Accept has answered
	}
	conn.SetReadLimit(-1) // no message is held whole, and requestReader has the bound
	s := &webSocket{conn: conn}
	s.body, s.requests = net.Pipe()
	ctx, cancel := context.WithCancel(ctx)
	closed := make(chan struct{})
	var running sync.WaitGroup
	defer running.Wait()
	defer close(closed)
	defer cancel()
	running.Go(func() {
		defer cancel()
		s.copyRequests(e.ClientStreams)
	})
	running.Go(func() {
		// A client that does not read, sends no request or stops within a frame would hold up the end of its call.
		<-ctx.Done()
		select {
		case <-closed:
		case <-time.After(lingerTimeout):
		}
		_ = upgrade.conn.Close()
		_ = s.body.Close() // not the other end, which a handler would take for an empty request
	})

	x := newExchange(ctx, g, e, s, &http.Request{Body: s.body, ContentLength: -1})
	err = e.Handler(e.service, x)
	cancel()
	_ = s.requests.Close()
	x.end(err)
	_ = conn.Close(websocket.StatusNormalClosure, "") // if it fails, the caller has left
}

// hijacker keeps the connection that the library takes over.
type hijacker struct {
	http.ResponseWriter
	conn net.Conn
}

// Hijack implements http.Hijacker.
func (h *hijacker) Hijack() (conn net.Conn, buffered *bufio.ReadWriter, err error) {
	h.conn, buffered, err = http.NewResponseController(h.ResponseWriter).Hijack()
	return h.conn, buffered, err
}

// webSocket is the http.ResponseWriter of an exchange, and has the body of its request.
type webSocket struct {
	conn           *websocket.Conn
	body, requests net.Conn // the two ends of a pipe
}

// copyRequests copies messages into the body. It reads on when that has ended, because only a read answers pings, and
// notices that the client has left.
func (s *webSocket) copyRequests(isStream bool) {
	buffer := make([]byte, readAheadBytes)
	for {
		_, message, err := s.conn.Reader(context.Background())
		if err != nil {
			return
		}
		_, err = io.CopyBuffer(s.requests, message, buffer)
		if errors.Is(err, io.ErrClosedPipe) {
			_, err = io.Copy(io.Discard, message)
		}
		if err != nil {
			return
		}
		if !isStream {
			_ = s.requests.Close()
		}
	}
}

// Write sends a line as one message. The connection has the deadlines of package httpport.
func (s *webSocket) Write(line []byte) (int, error) {
	return len(line), s.conn.Write(context.Background(), websocket.MessageText, bytes.TrimSuffix(line, []byte("\n")))
}

// SetReadDeadline is for http.ResponseController.
func (s *webSocket) SetReadDeadline(deadline time.Time) error {
	return s.body.SetReadDeadline(deadline)
}

// A message has no head, and is sent at once.
func (*webSocket) Header() http.Header { return http.Header{} }
func (*webSocket) WriteHeader(int)     {}
func (*webSocket) Flush()              {}
