package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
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
