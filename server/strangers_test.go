package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/internal/certs"
)

// pipeStranger adds a stranger whose connection is a pipe, and returns the caller's end.
func pipeStranger(t *testing.T, s *strangers) (net.Conn, *admission) {
	caller, conn := net.Pipe()
	a := &admission{}
	a.settled, a.settle = context.WithCancel(t.Context())
	s.add(conn, a)
	return caller, a
}

func TestStrangersAreClosedByAgeAndByNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := newStrangers(), time.Now()
		admitted, a := pipeStranger(t, s)
		a.admit()
		synctest.Wait()
		var callers []net.Conn
		for range strangersMax + 1 {
			caller, _ := pipeStranger(t, s)
			callers = append(callers, caller)
		}
		for i, want := range []time.Duration{0, strangerTimeout} {
			if _, err := callers[i].Read(make([]byte, 1)); err != io.EOF || time.Since(began) != want {
				t.Errorf("connection %d ends after %v with %v", i, time.Since(began), err)
			}
		}
		if synctest.Wait(); s.open.Len() != 0 {
			t.Errorf("%d connections are still listed", s.open.Len())
		}
		_ = admitted.SetReadDeadline(time.Now().Add(time.Hour))
		if _, err := admitted.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the admitted connection ends with %v", err)
		}
	})
}

func TestOnlyCallersWithoutARoleAreStrangers(t *testing.T) {
	n := startSecureServer(t)
	security := succeed(openSecurity(n.dir, n.address, nil, slog.New(slog.DiscardHandler)))
	l := security.grpcPort(listenBounded(t, newConnections(10, security.log)), nil).(*strangerBound)
	defer l.Close()
	l.timeout = time.Hour
	for _, role := range []certs.Role{certs.Client, certs.Admin, certs.Node, certs.NoRole} {
		raw := succeed(net.Dial("tcp", l.Addr().String()))
		defer raw.Close()
		go func() { _, _, _ = n.credentials(role).ClientHandshake(t.Context(), n.address, raw) }()
		defer succeed(l.Accept()).Close()
		if stranger := l.open.Len() == 1; stranger != (role == certs.NoRole) {
			t.Errorf("role %q: a stranger: %v", role, stranger)
		}
	}
}

// A connection that is kept would be closed at strangerTimeout, perhaps in the middle of a health check.
func TestStrangersGetOneAnswerPerConnection(t *testing.T) {
	r := certs.Request{Dir: filepath.Join(t.TempDir(), "certs")}
	succeed(certs.CreateCA(r))
	succeed(certs.CreateClient(r, "app", false))
	client := succeed(tls.LoadX509KeyPair(filepath.Join(r.Dir, "client.app.crt"), filepath.Join(r.Dir, "client.app.key"))).Leaf
	for caller, chain := range map[string][]*x509.Certificate{"no certificate": nil, "no role": {{}}, "a client": {client}} {
		w, q := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/readyz", nil)
		if q.TLS = (&tls.ConnectionState{HandshakeComplete: true, PeerCertificates: chain}); chain != nil {
			q.TLS.VerifiedChains = [][]*x509.Certificate{chain}
		}
		closeStrangers(true, http.NotFoundHandler()).ServeHTTP(w, q)
		if closed := w.Header().Get("Connection") == "close"; closed == (caller == "a client") {
			t.Errorf("%s: closed: %v", caller, closed)
		}
	}
}
