package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/api"
)

// badConnections returns bytes and HTTP requests for the ports of a node.
func badConnections() (cases []badInput) {
	rnd := rand.New(rand.NewPCG(1, 2))
	junk := make([]byte, 4096)
	for i := range junk {
		junk[i] = byte(rnd.Uint32())
	}
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	settings := "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	for name, b := range map[string]string{
		"random bytes":               string(junk),
		"one byte":                   "x",
		"nothing":                    "",
		"HTTP/1.1":                   "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"another protocol":           "SSH-2.0-OpenSSH_9.0\r\n",
		"half a preface":             preface[:10],
		"a preface alone":            preface,
		"a preface and junk":         preface + string(junk),
		"a frame of 16 MiB":          preface + settings + "\xff\xff\xff\x00\x00\x00\x00\x00\x01",
		"headers on stream 0":        preface + settings + "\x00\x00\x01\x01\x04\x00\x00\x00\x00\x82",
		"headers that do not decode": preface + settings + "\x00\x00\x04\x01\x04\x00\x00\x00\x01\xff\xff\xff\xff",
		"another version of the protocol between nodes": "kiloraft-peer/1\n",
		"a protocol's name without an end":              "kiloraft-" + strings.Repeat("x", 100),
		"half of a protocol's name":                     "kilo",
		"a protocol's name alone":                       api.PeerProtocol + "\n",
		"half a frame between nodes":                    api.PeerProtocol + "\n\x00\x00\x00\x64half",
		"a frame of 4 GiB between nodes":                api.PeerProtocol + "\n\xff\xff\xff\xff",
		"data on a closed stream":                       preface + settings + "\x00\x00\x01\x00\x00\x00\x00\x00\x07x",
	} {
		cases = append(cases, badInput{name, func(s *server) error { return sendToPort(s.Nodes[0].Address, b) }})
		if name == "random bytes" || name == "one byte" || name == "nothing" || name == "another protocol" {
			cases = append(cases, badInput{name + " on the HTTP port", func(s *server) error { return sendToPort(s.Nodes[0].HTTP, b) }})
		}
	}
	get := func(name, method, path string, header http.Header, want int) {
		cases = append(cases, badInput{name, func(s *server) error {
			q, err := http.NewRequestWithContext(s.ctx, method, "http://"+s.Nodes[0].HTTP+path, nil)
			if err != nil {
				return err
			}
			q.Header = header
			r, err := http.DefaultClient.Do(q)
			if err != nil {
				return err
			}
			defer r.Body.Close()
			if r.StatusCode != want {
				return fmt.Errorf("%s %s is answered with %s, want %d", method, path, r.Status, want)
			}
			return nil
		}})
	}
	get("HTTP path that does not exist", "GET", "/nope", nil, http.StatusNotFound)
	get("HTTP path outside the root", "GET", "/../../etc/passwd", nil, http.StatusNotFound)
	get("HTTP header of 2 MiB", "GET", "/metrics", http.Header{"X": {strings.Repeat("x", 2<<20)}}, http.StatusRequestHeaderFieldsTooLarge)
	return cases
}

// sendToPort sends bytes, and returns an error unless the server closes the connection.
func sendToPort(address, b string) error {
	conn, err := net.DialTimeout("tcp", address, 5*time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, b)
	_ = conn.(*net.TCPConn).CloseWrite()
	_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, context.DeadlineExceeded) || isTimeout(err) {
		return errors.New("the connection is still open")
	}
	return nil
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}
