package gateway

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/kiloraft/kiloraft/rpc/httpport"
)

// inWebSocket runs a test with a WebSocket on the rig's connection, after it has sent messages.
func inWebSocket(t *testing.T, path string, messages []string, test func(*rig, *websocket.Conn)) {
	inRig(t, 64<<20, func(r *rig) {
		dial := func(context.Context, string, string) (net.Conn, error) { return r.conn, nil }
		options := &websocket.DialOptions{HTTPClient: &http.Client{Transport: &http.Transport{DialContext: dial}}}
		conn, _, err := websocket.Dial(r.Context(), "ws://node"+path, options)
		if err != nil {
			r.Fatal(err)
		}
		defer conn.CloseNow()
		// The hijack sets a past deadline and clears it. bufconn applies a deadline from a timer, so if a message ended
		// the pending read first, the cleared deadline could fail the next read.
		synctest.Wait()
		for _, text := range messages {
			r.sendMessage(conn, text)
		}
		test(r, conn)
	})
}

func (r *rig) sendMessage(conn *websocket.Conn, text string) {
	if err := conn.Write(r.Context(), websocket.MessageText, []byte(text)); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) expectMessage(conn *websocket.Conn, text string) {
	r.Helper()
	if _, message, err := conn.Read(r.Context()); !strings.Contains(string(message), text) {
		r.Fatalf("%.300s, %v; want %s", message, err, text)
	}
}

const keepAlivePath = "/v3/lease/keepalive"

func TestWebSocketEndsAfterItsLastMessage(t *testing.T) {
	for _, test := range []struct{ path, request, says string }{
		{"/v3/kv/range", `{"limit":3}`, `{"kvs":[{"value":"AAAA"}]}`},
		{keepAlivePath, `{"ID":-1}`, "permission denied"},
		{keepAlivePath, `{"ID":`, "too slowly"},
		{keepAlivePath, `hello`, "invalid character"},
		{keepAlivePath, `{"x":"` + strings.Repeat("x", requestBytesMax+1<<20) + `"}`, "too large"},
	} {
		inWebSocket(t, test.path, []string{test.request}, func(r *rig, conn *websocket.Conn) {
			r.expectMessage(conn, test.says)
			if _, _, err := conn.Read(r.Context()); websocket.CloseStatus(err) != websocket.StatusNormalClosure {
				r.Errorf("after %s: %v", test.says, err)
			}
		})
	}
}

func TestQuietWebSocketStaysOpen(t *testing.T) {
	inWebSocket(t, keepAlivePath, nil, func(r *rig, conn *websocket.Conn) {
		for range 2 {
			time.Sleep(time.Hour)
			r.sendMessage(conn, `{"ID":7}`)
			r.expectMessage(conn, `{"result":{"ID":"7"}}`)
		}
	})
}

func TestUnreadWebSocketEnds(t *testing.T) {
	inWebSocket(t, "/v3/kv/range", []string{`{"limit":1000000}`}, func(r *rig, _ *websocket.Conn) {
		r.expectHeld(1<<20, 4<<20)
		time.Sleep(httpport.StallTimeout + 2*lingerTimeout)
		r.expectHeld(0, 0)
		if n, _ := io.Copy(io.Discard, r.conn); n > 100_000 {
			r.Errorf("%d bytes were still sent", n)
		}
	})
}

func TestWebSocketThatStopsWithinAFrameEnds(t *testing.T) {
	inWebSocket(t, "/v3/kv/txn", nil, func(r *rig, conn *websocket.Conn) {
		r.write("\x81\x90\x00\x00\x00\x00{") // 1 of 16 bytes
		r.expectMessage(conn, "too slowly")
		if _, err := io.Copy(io.Discard, r.conn); err != nil {
			r.Error(err)
		}
	})
}
