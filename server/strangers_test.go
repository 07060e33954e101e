package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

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

// A gRPC client that is asked to leave does so by itself, so no call of it meets a connection that is being closed. A call that is
// open goes on.
func TestAStrangerIsAskedToLeave(t *testing.T) {
	s := newStrangers()
	s.timeout = time.Hour
	rpc, checks := grpc.NewServer(), grpchealth.NewServer()
	healthpb.RegisterHealthServer(rpc, checks)
	all := newConnections(10, slog.New(slog.DiscardHandler))
	l := http2Listener{s.bound(listenBounded(t, all), func(net.Conn) bool { return false })}
	go func() { _ = rpc.Serve(l) }()
	defer rpc.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn := dial(t, l.Addr().String(), insecure.NewCredentials())
	client := healthpb.NewHealthClient(conn)
	watch := succeed(client.Watch(ctx, &healthpb.HealthCheckRequest{}))
	succeed(watch.Recv())
	all.mu.Lock()
	stranger := slices.Collect(maps.Keys(all.open))[0]
	all.mu.Unlock()
	stranger.askToLeave()
	if !conn.WaitForStateChange(ctx, connectivity.Ready) {
		t.Fatal("the client stays")
	}
	succeed(client.Check(ctx, &healthpb.HealthCheckRequest{}))
	checks.Shutdown()
	if r, err := watch.Recv(); r.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("the open call: %v, %v", r, err)
	}
}

func TestStrangersGetNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		caller, a := pipeStranger(t, newStrangers())
		reader, writer := io.Pipe()
		a.servedByGRPC(writer)
		if _, err := io.ReadFull(reader, make([]byte, len(goAwayFrame))); err != nil || time.Since(began) != strangerTimeout-strangerNotice {
			t.Errorf("the notice comes after %v: %v", time.Since(began), err)
		}
		if _, err := caller.Read(make([]byte, 1)); err != io.EOF || time.Since(began) != strangerTimeout {
			t.Errorf("the connection ends after %v with %v", time.Since(began), err)
		}
	})
}

func TestLittleIsReadFromAStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a := pipeStranger(t, newStrangers())
		a.bounded.Store(true)
		a.countRead(strangerBytesMax)
		began := time.Now()
		time.AfterFunc(time.Second, a.admit)
		a.countRead(1)
		if a.countRead(1 << 30); time.Since(began) != time.Second {
			t.Errorf("the reader has waited for %v", time.Since(began))
		}
	})
}

// A client of HTTP whose token has expired reads that only after it has sent its request.
func TestOnlyTheBytesOfGRPCAreBounded(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	l := newStrangers().bound(certs.ListenForeignPlaintext(listenBounded(t, newConnections(10, log)), log), func(net.Conn) bool { return false })
	defer l.Close()
	for start, want := range map[string]bool{"POST /v3/kv/put": false, "PRI * HTTP/2.0": true} {
		caller := succeed(net.Dial("tcp", l.Addr().String()))
		defer caller.Close()
		succeed(io.WriteString(caller, start))
		conn := succeed(l.Accept())
		defer conn.Close()
		if bounded := connectionAt(conn.LocalAddr()).bounded.Load(); bounded != want {
			t.Errorf("%s: bounded: %v", start, bounded)
		}
	}
}

func TestStrangersDoNotEvictIdleClients(t *testing.T) {
	const connectionsMax = 8
	port := listenBounded(t, newConnections(connectionsMax, slog.New(slog.DiscardHandler)))
	accept := func() *connection {
		caller := succeed(net.Dial("tcp", port.Addr().String()))
		t.Cleanup(func() { _ = caller.Close() })
		conn := succeed(port.Accept())
		t.Cleanup(func() { _ = conn.Close() })
		return conn.(*connection)
	}
	idle := accept()
	idle.admit()
	for range 3 * connectionsMax {
		accept()
	}
	if idle.closed.Err() != nil || len(port.all.open) != connectionsMax {
		t.Errorf("the idle client: %v; %d connections are open", idle.closed.Err(), len(port.all.open))
	}
}
