package server

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func (c webClient) dialWebSocket(path string, protocols ...string) (*websocket.Conn, *http.Response, error) {
	options := &websocket.DialOptions{HTTPClient: c.client, HTTPHeader: http.Header{}, Subprotocols: protocols}
	for header := range slices.Chunk(c.header, 2) {
		options.HTTPHeader.Set(header[0], header[1])
	}
	return websocket.Dial(c.t.Context(), c.url+path, options)
}

// webSocket sends a request. expect returns the next message, which must have a text.
func (c webClient) webSocket(path, request string, protocols ...string) (expect func(says string) []byte) {
	conn, _, err := c.dialWebSocket(path, protocols...)
	succeed(0, err)
	c.t.Cleanup(func() { _ = conn.CloseNow() })
	succeed(0, conn.Write(c.t.Context(), websocket.MessageText, []byte(request)))
	return func(says string) []byte {
		c.t.Helper()
		_, message, err := conn.Read(c.t.Context())
		if !strings.Contains(string(message), says) {
			c.t.Errorf("%s: %s, %v; want %s", path, message, err, says)
		}
		return message
	}
}

func TestWebSocketsAndListsAreTheCallers(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startSecureServer(t)
	client := newWebClient(t, n.address, n.tlsConfig("client.client"))
	admin := newWebClient(t, n.address, n.tlsConfig("client.admin"))
	enableAuthOverJSON(admin)
	client.webSocket("/v3/watch", watchOfA)("permission denied")

	var login struct{ Token string }
	answer := client.webSocket("/v3/auth/authenticate", `{"name":"root","password":"secret"}`)("token")
	succeed(0, json.Unmarshal(answer, &login))
	withCookie := client.with("Cookie", "token="+login.Token)
	watches := []func(string) []byte{
		client.webSocket("/v3/watch", watchOfA, "Bearer", login.Token),
		client.with("Authorization", login.Token).webSocket("/v3/watch", watchOfA),
		withCookie.with("Origin", client.url).webSocket("/v3/watch", watchOfA),
	}
	for _, expect := range watches {
		expect(`"created":true`)
	}
	admin.expect("/v3/kv/put", `{"key":"YQ==","value":"c2VjcmV0"}`, 200, "revision")
	for _, expect := range watches {
		expect("c2VjcmV0")
	}
	withCookie.expect("/v3/kv/range", `{"key":"YQ=="}`, 403, "permission denied")
	if _, response, _ := withCookie.with("Origin", "https://example.org").dialWebSocket("/v3/watch"); response.StatusCode != 403 {
		t.Errorf("another site's page gets %s", response.Status)
	}

	admin.expect("/console/api/List", `{"delimiter":"Lw=="}`, 200, `[{"key":"YQ==","is_prefix":false}]`)
	admin.expect("/console/api/List", `{}`, 400, "with a delimiter")
	client.expect("/console/api/List", `{"delimiter":"Lw=="}`, 403, "permission denied")
}

func TestVersionsOfAKeyAreTheCallers(t *testing.T) {
	t.Parallel()
	n := startSecureServer(t)
	client := newWebClient(t, n.address, n.tlsConfig("client.client"))
	admin := newWebClient(t, n.address, n.tlsConfig("client.admin"))
	enableAuthOverJSON(admin)
	write := func(path, request string) string {
		var answer struct{ Header struct{ Revision string } }
		succeed(0, json.Unmarshal(admin.webSocket(path, request)("revision"), &answer))
		return answer.Header.Revision
	}
	const path, key = "/console/api/Versions", `{"key":"YQ=="}`
	put, deleted := write("/v3/kv/put", key), write("/v3/kv/deleterange", key)
	request, row := `{"key":"YQ==","revision":`+deleted+`}`, `[{"revision":"`+deleted+`","version":"0"}`
	admin.expect(path, request, 200, row+`,{"revision":"`+put+`","version":"1"}],"next":"0","compacted":"0"`)
	write("/v3/kv/compaction", request)
	admin.expect(path, request, 200, row+`],"next":"0","compacted":"`+deleted+`"`)
	admin.expect(path, key, 400, "a revision")
	admin.expect(path, `{"key":"YQ==","revision":1000000000}`, 400, "future")
	client.expect(path, request, 403, "permission denied")
}
