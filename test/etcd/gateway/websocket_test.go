package gateway

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gorilla/websocket"
)

// sockets are WebSockets to etcd and Kiloraft.
type sockets struct {
	pair
	conns []*websocket.Conn
}

func (p pair) dial(path string) sockets {
	p.Helper()
	open := sockets{pair: p}
	for _, s := range p.servers() {
		headers := http.Header{}
		for header := range slices.Chunk(p.header, 2) {
			headers.Set(header[0], s.expand(header[1]))
		}
		conn, _, err := new(websocket.Dialer).Dial("ws"+strings.TrimPrefix(s.url, "http")+path, headers)
		if err != nil {
			p.Fatalf("%s%s: %v", s.url, path, err)
		}
		p.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		open.conns = append(open.conns, conn)
	}
	if etcd, kiloraft := open.conns[0].Subprotocol(), open.conns[1].Subprotocol(); etcd != kiloraft {
		p.Errorf("etcd has the subprotocol %q, and Kiloraft %q", etcd, kiloraft)
	}
	return open
}

func (s sockets) write(request string) sockets {
	s.Helper()
	for i, server := range s.servers() {
		if err := s.conns[i].WriteMessage(websocket.TextMessage, []byte(server.expand(request))); err != nil {
			s.Fatal(err)
		}
	}
	return s
}

// next compares the next messages, which must have a text.
func (s sockets) next(text string) {
	s.Helper()
	a := answers{pair: s.pair}
	for _, conn := range s.conns {
		kind, message, err := conn.ReadMessage()
		if kind != websocket.TextMessage || !strings.Contains(string(message), text) {
			s.Fatalf("%v: %.500q, %v; want %s", conn.RemoteAddr(), message, err, text)
		}
		a.texts = append(a.texts, string(message))
	}
	a.compare("a message with " + text)
}

func webSockets(p pair) {
	watch := p.dial("/v3/watch")
	watch.write(`{"create_request":{"key":<ws/a>}}`).next("created")
	watch.write(`{"create_request":{"key":<ws/b>,"watch_id":7}}` + "\n").next("created")
	p.post(200, "/v3/kv/put", `{"key":<ws/b>,"value":<`+strings.Repeat("large", 40_000)+`>}`)
	watch.next("events")
	watch.write(`{"cancel_request":{"watch_id":7}}`).next("canceled")

	p.post(200, "/v3/lease/grant", `{"ID":"8080","TTL":600}`)
	keepAlive := p.dial("/v3beta/lease/keepalive")
	keepAlive.write(`{"ID":"8080"}`).next(`"TTL":"600"`)
	p.post(200, "/v3/lease/revoke", `{"ID":"8080"}`)
	keepAlive.write(`{"ID":"8080"}`).next("8080")
}

// webSocketTokens needs the user app.
func webSocketTokens(p pair) {
	for _, app := range []pair{p.with("Sec-WebSocket-Protocol", "Bearer, $app"), p.with("Cookie", "token=$app")} {
		watch := app.dial("/v3/watch")
		watch.write(`{"create_request":{"key":<app/a>}}`).next("created")
		watch.write(`{"create_request":{"key":<other>}}`).next("permission denied")
	}
}
