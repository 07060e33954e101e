package server

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/internal/certs"
)

func TestStrangersAreClosedByAgeAndByNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began := boundStrangers(nil), time.Now()
		var callers []net.Conn
		for range strangersMax + 1 {
			caller, conn := net.Pipe()
			l.add(conn)
			callers = append(callers, caller)
		}
		for i, want := range []time.Duration{0, strangerTimeout} {
			if _, err := callers[i].Read(make([]byte, 1)); err != io.EOF || time.Since(began) != want {
				t.Errorf("connection %d ends after %v with %v", i, time.Since(began), err)
			}
		}
		if synctest.Wait(); l.open.Len() != 0 {
			t.Errorf("%d connections are still listed", l.open.Len())
		}
	})
}

func TestOnlyCallersWithoutARoleAreStrangers(t *testing.T) {
	n := startSecureServer(t)
	security := succeed(openSecurity(n.dir, n.address, slog.New(slog.DiscardHandler)))
	l := security.grpcPort(listenAnywhere(t), nil).(*strangerBound)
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
