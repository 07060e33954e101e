package certs

import (
	"io"
	"net"
	"testing"
)

// The first bytes may arrive one by one, and none is lost.
func TestPlaintextTellsHTTPFromGRPC(t *testing.T) {
	for first, http := range map[string]bool{"PRI * HTTP/2.0\r\n": false, "POST /v3/kv/put": true, "PUT /": true, "PRIX": true, "GET /": true, "kilo /": true} {
		client, server := net.Pipe()
		go func() {
			for i := range len(first) {
				_, _ = io.WriteString(client, first[i:i+1])
			}
			_ = client.Close()
		}()
		conn, _, err := plainHandshaker{}.handshake(t.Context(), server)
		ok(t, err)
		if read, _ := io.ReadAll(conn); SpeaksHTTP(conn) != http || string(read) != first {
			t.Errorf("%q: HTTP: %v, read: %q", first, SpeaksHTTP(conn), read)
		}
	}
}
