package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/shard"
)

// listenLoopback returns a listener on a loopback address.
func listenLoopback(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ok(t, err)
	return l
}

// testServer accepts connections, writes a byte to each, and closes them at the end of the test.
type testServer struct {
	address string
	log     *testLog
	infos   chan Info
}

func serveOn(t *testing.T, l net.Listener, log *testLog) *testServer {
	t.Helper()
	s := &testServer{address: l.Addr().String(), log: log, infos: make(chan Info, 100)}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			if _, secure := conn.(*tls.Conn); secure {
				_, info, err := new(Source).ServerCredentials().ServerHandshake(conn)
				if err != nil {
					t.Error(err)
					return
				}
				s.infos <- info.(Info)
			}
			_, _ = conn.Write([]byte("!"))
		}
	}()
	t.Cleanup(func() {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
		<-ended
	})
	return s
}

// serve starts a testServer with the node's certificates in dir.
func serve(t *testing.T, dir string) *testServer {
	t.Helper()
	log := new(testLog)
	s, err := OpenNode(dir, "", log.logger())
	ok(t, err)
	return serveOn(t, s.ListenGRPC(listenLoopback(t), nil, log.logger()), log)
}

// dial connects to address with creds, as if name had been dialled, and reads a byte.
func dial(t *testing.T, creds credentials.TransportCredentials, address, name string) (Info, error) {
	t.Helper()
	raw, err := net.Dial("tcp", address)
	ok(t, err)
	defer raw.Close()
	ctx := testContext(t)
	_, number, err := net.SplitHostPort(address)
	ok(t, err)
	conn, info, err := creds.ClientHandshake(ctx, net.JoinHostPort(name, number), raw)
	if err != nil {
		return Info{}, err
	}
	defer conn.Close()
	ok(t, conn.SetDeadline(time.Now().Add(20*time.Second)))
	// gRPC clients write first. A refusal is an error of the read.
	_, _ = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		return Info{}, err
	}
	known, _ := info.(Info)
	return known, nil
}

// testContext returns a context with a generous timeout.
func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func clientCredentialsOf(t *testing.T, dir, name string) credentials.TransportCredentials {
	t.Helper()
	s, err := OpenClient(dir, name, new(testLog).logger())
	ok(t, err)
	return s.ClientCredentials()
}

// openUnchecked opens certificates that load would refuse.
func openUnchecked(t *testing.T, dir, name string) *Source {
	t.Helper()
	trusted, err := readAuthorities(dir)
	ok(t, err)
	chain, err := readCerts(dir, name)
	ok(t, err)
	key, err := readKey(dir, name)
	ok(t, err)
	b := &bundle{roots: x509.NewCertPool(), file: certFile(dir, name), identity: IdentityOf(chain[0])}
	b.cert = tls.Certificate{Certificate: [][]byte{chain[0].Raw}, PrivateKey: key, Leaf: chain[0]}
	for _, c := range trusted {
		b.roots.AddCert(c)
	}
	s := &Source{log: new(testLog).logger(), current: b, now: func() time.Time { return time.Time{} }}
	return s
}

func wantDenied(t *testing.T, err error, words ...string) {
	t.Helper()
	if !errors.As(err, new(*shard.DeniedError)) {
		t.Errorf("the error is %T, want a DeniedError", err)
	}
	wantError(t, err, words...)
}

func TestHandshake(t *testing.T) {
	dir := makeCerts(t)
	s := serve(t, dir)
	for name, role := range map[string]Role{"alice": Client, "root": Admin} {
		for _, host := range []string{"127.0.0.1", "localhost"} {
			info, err := dial(t, clientCredentialsOf(t, dir, name), s.address, host)
			if err != nil || info.Identity.Role != Node {
				t.Errorf("%s at %s: %v, %v", name, host, info.Identity, err)
				continue
			}
			if got := (<-s.infos).Identity; got.Role != role || got.Name != name {
				t.Errorf("%s is seen as %v", name, got)
			}
		}
	}
	node, err := OpenNode(dir, "localhost", s.log.logger())
	ok(t, err)
	if _, err := dial(t, node.ClientCredentials(), s.address, "localhost"); err != nil {
		t.Errorf("a node at a node: %v", err)
	}
	if got := (<-s.infos); got.Identity.Role != Node || got.Covers("127.0.0.1") != nil {
		t.Errorf("a node is seen as %v", got.Identity)
	} else {
		wantDenied(t, got.Covers("10.0.0.1"), "and not for 10.0.0.1")
	}
	if s.log.count("rejected a connection") != 0 {
		t.Errorf("refused a client:\n%s", s.log.text.String())
	}
}

// A client refuses nodes with other certificates than it needs.
func TestClientRefusesNodes(t *testing.T) {
	dir := makeCerts(t)
	alice := clientCredentialsOf(t, dir, "alice")
	t.Run("another authority", func(t *testing.T) {
		s := serve(t, makeCerts(t))
		_, err := dial(t, alice, s.address, "localhost")
		wantDenied(t, err, "the certificate of the node at localhost:", "is not signed by an authority that is trusted here")
		s.log.waitFor(t, "it refuses this node: tls:")
	})
	t.Run("another name", func(t *testing.T) {
		s := serve(t, dir)
		_, err := dial(t, alice, s.address, "127.0.0.2")
		wantDenied(t, err, "is for localhost, 127.0.0.1 and not for 127.0.0.2")
		s.log.waitFor(t, "it refuses this node: tls:")
	})
	for what, c := range map[string]struct {
		role   Role
		change func(*x509.Certificate)
		says   string
	}{
		"expired":          {Node, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Second) }, "expired on 2"},
		"not yet valid":    {Node, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) }, "is not valid before 2"},
		"not for servers":  {Node, func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }, "is not made for this use"},
		"a client's":       {Client, func(c *x509.Certificate) { c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) }, "(role client), and a node's is needed"},
		"without any role": {Node, func(c *x509.Certificate) { c.URIs = nil }, "(no role), and a node's is needed"},
	} {
		t.Run(what, func(t *testing.T) {
			forge(t, dir, "odd", c.role, []string{"localhost"}, c.change)
			log := new(testLog)
			s := serveOn(t, openUnchecked(t, dir, "odd").ListenGRPC(listenLoopback(t), nil, log.logger()), log)
			_, err := dial(t, alice, s.address, "localhost")
			wantDenied(t, err, c.says)
			s.log.waitFor(t, "it refuses this node: tls:")
		})
	}
	t.Run("never ends", func(t *testing.T) {
		l := listenLoopback(t)
		defer l.Close()
		raw, err := net.Dial("tcp", l.Addr().String())
		ok(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, _, err = alice.ClientHandshake(ctx, "localhost:1", raw)
		wantError(t, err, "localhost:1 does not finish the TLS handshake")
	})
	t.Run("hangs up", func(t *testing.T) {
		l := listenLoopback(t)
		defer l.Close()
		go func() {
			if conn, err := l.Accept(); err == nil {
				_ = conn.Close()
			}
		}()
		raw, err := net.Dial("tcp", l.Addr().String())
		ok(t, err)
		_, _, err = alice.ClientHandshake(testContext(t), "localhost:1", raw)
		wantError(t, err, "localhost:1 ended the connection during the TLS handshake")
	})
}

// A node refuses clients with other certificates than it needs. Both sides have the reason.
func TestNodeRefusesClients(t *testing.T) {
	dir := makeCerts(t)
	s := serve(t, dir)
	for what, c := range map[string]struct {
		change       func(*x509.Certificate)
		client, node string
	}{
		"expired":         {func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Second) }, "it has expired or is not valid yet", "expired on 2"},
		"not yet valid":   {func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) }, "it has expired or is not valid yet", "is not valid before 2"},
		"not for clients": {func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }, "it is not acceptable", "is not made for this use"},
	} {
		t.Run(what, func(t *testing.T) {
			forge(t, dir, "odd", Client, nil, c.change)
			_, err := dial(t, openUnchecked(t, dir, "odd").ClientCredentials(), s.address, "localhost")
			wantDenied(t, err, "the node at localhost:", "rejected "+certFile(dir, "odd"), c.client)
			s.log.waitFor(t, c.node)
		})
	}
	t.Run("another authority", func(t *testing.T) {
		other := makeCerts(t)
		text, err := os.ReadFile(certFile(dir, caName)) // the client trusts the node's
		ok(t, err)
		ok(t, os.WriteFile(certFile(other, caName), text, 0o600))
		_, err = dial(t, openUnchecked(t, other, "client.alice").ClientCredentials(), s.address, "localhost")
		wantDenied(t, err, "the node at localhost:", "it is not signed by an authority that the node trusts")
		s.log.waitFor(t, `of \"alice\" (role client), is not signed by an authority that is trusted here`)
	})
	t.Run("no certificate", func(t *testing.T) {
		conn, err := tls.Dial("tcp", s.address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{GRPC}})
		ok(t, err)
		defer conn.Close()
		_, err = conn.Read(make([]byte, 1))
		wantError(t, err, "certificate required")
		s.log.waitFor(t, "client didn't provide a certificate")
	})
	t.Run("TLS 1.2", func(t *testing.T) {
		_, err := tls.Dial("tcp", s.address, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12})
		wantError(t, err, "protocol version")
		s.log.waitFor(t, "unsupported versions")
	})
	t.Run("another protocol", func(t *testing.T) {
		_, err := tls.Dial("tcp", s.address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"acme"}})
		wantError(t, err, "no application protocol")
		s.log.waitFor(t, "unsupported application protocols")
	})
	t.Run("plaintext", func(t *testing.T) {
		_, err := dial(t, Plaintext(), s.address, "localhost")
		wantDenied(t, err, "requires TLS", "--certs-dir")
		s.log.waitFor(t, "it does not speak TLS; clients need --certs-dir")
	})
	t.Run("plaintext HTTP", func(t *testing.T) {
		raw, err := net.Dial("tcp", s.address)
		ok(t, err)
		defer raw.Close()
		_, err = io.WriteString(raw, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
		ok(t, err)
		answer, err := io.ReadAll(raw)
		if err != nil || !strings.HasPrefix(string(answer), "HTTP/1.0 400 ") || !strings.Contains(string(answer), "speaks TLS") {
			t.Errorf("answered %q, %v", answer, err)
		}
	})
	if _, err := dial(t, clientCredentialsOf(t, dir, "alice"), s.address, "localhost"); err != nil {
		t.Errorf("a good client after all these: %v", err)
	}
}

// A port tells protocols apart, with TLS and in plaintext. A caller with another version of a
// protocol is refused, and the log names it.
func TestProtocols(t *testing.T) {
	dir := makeCerts(t)
	for name, c := range map[string]struct {
		listen func(net.Listener, Protocols, *testLog) net.Listener
		creds  credentials.TransportCredentials
		says   string // to a caller with another version
	}{
		"TLS": {func(l net.Listener, others Protocols, log *testLog) net.Listener {
			s, err := OpenNode(dir, "", log.logger())
			ok(t, err)
			return s.ListenGRPC(l, others, log.logger())
		}, clientCredentialsOf(t, dir, "alice"), "does not speak kiloraft-test/9: it runs another version"},
		"plaintext": {func(l net.Listener, others Protocols, log *testLog) net.Listener {
			return ListenPlaintext(l, others, log.logger())
		}, Plaintext(), ""},
	} {
		t.Run(name, func(t *testing.T) {
			log := new(testLog)
			l := listenLoopback(t)
			s := serveOn(t, c.listen(l, Protocols{"kiloraft-test/2": func(conn net.Conn) {
				go func() {
					_, _ = io.Copy(conn, conn) // an echo
					_ = conn.Close()
				}()
			}}, log), log)
			if _, err := dial(t, c.creds, s.address, "localhost"); err != nil {
				t.Errorf("gRPC: %v", err)
			}
			// The first byte that comes back is that of dial's HTTP/2 preface, not serveOn's.
			if b, err := dialProtocol(t, c.creds, s.address, "kiloraft-test/2"); err != nil || b != 'P' {
				t.Errorf("the other protocol: %q, %v", b, err)
			}
			if _, err := dialProtocol(t, c.creds, s.address, "kiloraft-test/9"); err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("another version: %v", err)
			}
			log.waitFor(t, "kiloraft-test/9")
		})
	}
}

// dialProtocol sends the beginning of HTTP/2 over another protocol, and returns the first byte of
// the answer.
func dialProtocol(t *testing.T, creds credentials.TransportCredentials, address, protocol string) (byte, error) {
	t.Helper()
	raw, err := net.Dial("tcp", address)
	ok(t, err)
	defer raw.Close()
	conn, _, err := ForProtocol(Monitor(creds), protocol).ClientHandshake(testContext(t), "localhost:1", raw)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	ok(t, conn.SetDeadline(time.Now().Add(20*time.Second)))
	_, _ = io.WriteString(conn, "PRI")
	var b [1]byte
	_, err = io.ReadFull(conn, b[:])
	return b[0], err
}

// A caller that speaks TLS on a plaintext port gets an error, which is also logged.
func TestTLSOnAPlaintextPort(t *testing.T) {
	log := new(testLog)
	l := ListenPlaintext(listenLoopback(t), nil, log.logger())
	defer l.Close()
	raw, err := net.Dial("tcp", l.Addr().String())
	ok(t, err)
	_, _, err = clientCredentialsOf(t, makeCerts(t), "alice").ClientHandshake(testContext(t), "localhost:1", raw)
	wantDenied(t, err, "localhost:1 does not speak TLS")
	log.waitFor(t, "it speaks TLS, and this node was started with --insecure")
}

// connectSilently connects and writes nothing.
func connectSilently(t *testing.T, address string) net.Conn {
	t.Helper()
	raw, err := net.Dial("tcp", address)
	ok(t, err)
	t.Cleanup(func() { _ = raw.Close() })
	ok(t, raw.SetReadDeadline(time.Now().Add(20*time.Second)))
	return raw
}

// waitForClose waits until the other side has closed a connection.
func waitForClose(t *testing.T, conn net.Conn) {
	t.Helper()
	var late net.Error
	if _, err := io.Copy(io.Discard, conn); errors.As(err, &late) && late.Timeout() {
		t.Error("the connection was kept")
	}
}

func handshakerOf(s *Source) handshaker {
	return tlsHandshaker{s, tls.RequireAndVerifyClientCert, []string{GRPC}}
}

func TestHandshakeThatNeverEnds(t *testing.T) {
	dir, log := makeCerts(t), new(testLog)
	s, err := OpenNode(dir, "", log.logger())
	ok(t, err)
	v := serveOn(t, listen(listenLoopback(t), handshakerOf(s), nil, log.logger(), 50*time.Millisecond, 10), log)
	waitForClose(t, connectSilently(t, v.address))
	half := connectSilently(t, v.address)
	_, err = half.Write([]byte("\x16\x03\x01\x02\x00")) // the start of a ClientHello
	ok(t, err)
	waitForClose(t, half)
	log.waitFor(t, "it did not complete the handshake within")
}

// If there are too many handshakes the oldest one is closed, and clients with a certificate can
// still connect.
func TestHandshakesAreBounded(t *testing.T) {
	dir, log := makeCerts(t), new(testLog)
	s, err := OpenNode(dir, "", log.logger())
	ok(t, err)
	l := listen(listenLoopback(t), handshakerOf(s), nil, log.logger(), time.Hour, 2)
	v := serveOn(t, l, log)
	first, second, third := connectSilently(t, v.address), connectSilently(t, v.address), connectSilently(t, v.address)
	waitForClose(t, first)
	log.waitFor(t, "oldest of too many")
	if _, err := dial(t, clientCredentialsOf(t, dir, "alice"), v.address, "localhost"); err != nil {
		t.Error(err)
	}
	waitForClose(t, second)
	l.mu.Lock()
	if n := l.pending.Len(); n > 2 {
		t.Errorf("%d handshakes at a time", n)
	}
	l.mu.Unlock()
	ok(t, l.Close())
	waitForClose(t, third)
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept after the end: %v", err)
	}
}

// Refusals are logged at a bounded rate.
func TestRefusalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(testLog)
		r := NewRefusals(log.logger())
		for range 3 * refusalsLogged {
			r.Record(&net.TCPAddr{}, "odd")
		}
		if got := log.count("reason=odd"); got != refusalsLogged {
			t.Errorf("logged %d times, want %d", got, refusalsLogged)
		}
		time.Sleep(refusalsEvery)
		r.Record(&net.TCPAddr{}, "odd")
		log.waitFor(t, "count=40")
	})
}

// connTo is a connection with the given remote address.
type connTo struct {
	net.Conn
	address net.Addr
}

func (c connTo) RemoteAddr() net.Addr { return c.address }

// A name may resolve to any address, so the remote address of the connection is checked, before
// anything is written.
func TestPlaintextStaysOnLoopback(t *testing.T) {
	creds := Plaintext()
	for ip, stays := range map[string]bool{"127.0.0.1": true, "127.8.9.1": true, "::1": true, "192.0.2.7": false, "2001:db8::1": false, "0.0.0.0": false} {
		conn := connTo{address: &net.TCPAddr{IP: net.ParseIP(ip), Port: 7400}}
		_, _, err := creds.Clone().ClientHandshake(context.Background(), "name", conn)
		if stays != (err == nil) || err != nil && !strings.Contains(err.Error(), "--certs-dir") {
			t.Errorf("a connection to %s: %v", ip, err)
		}
	}
	for address, fine := range map[string]bool{"localhost:7400": true, "127.0.0.1:7400": true, "[::1]:7400": true, "some-name:7400": true, "192.0.2.7:7400": false, "7400": false} {
		if err := CheckLoopback(address); fine != (err == nil) {
			t.Errorf("address %s: %v", address, err)
		}
	}
}

// Reason returns the error of which gRPC keeps only the text.
func TestMonitoredCredentials(t *testing.T) {
	w := Monitor(clientCredentialsOf(t, makeCerts(t), "alice"))
	flat := errors.New("flat")
	if w.Reason(flat) != flat || w.Reason(nil) != nil {
		t.Error("nothing was denied")
	}
	s := serve(t, makeCerts(t))
	if _, err := dial(t, w.Clone(), s.address, "localhost"); err == nil {
		t.Error("another authority was accepted")
	}
	wantDenied(t, w.Reason(flat), "is not signed by")
	if w.Reason(nil) != nil {
		t.Error("no error has a reason")
	}
}
