package listener

import (
	"context"
	"crypto/tls"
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

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
)

// pipeStranger adds a stranger whose connection is a pipe, and returns the caller's end.
func pipeStranger(t *testing.T, s *Strangers) (net.Conn, *admission) {
	caller, conn := net.Pipe()
	a := &admission{}
	a.settled, a.settle = context.WithCancel(t.Context())
	s.add(conn, a)
	return caller, a
}

func TestStrangersAreClosedByAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := NewStrangers(), time.Now()
		admitted, a := pipeStranger(t, s)
		a.Admit()
		synctest.Wait()
		var callers []net.Conn
		for range 2 * strangersPerTimeout {
			caller, _ := pipeStranger(t, s)
			callers = append(callers, caller)
		}
		blocked, a := pipeStranger(t, s)
		a.bounded.Store(true)
		go a.countRead(strangerBytesMax + 1)
		callers = []net.Conn{callers[0], callers[strangersPerTimeout-1], blocked, callers[len(callers)-1]}
		for i, want := range []time.Duration{strangerTimeout, strangerTimeout, strangerTimeout, 2 * strangerTimeout} {
			if _, err := callers[i].Read(make([]byte, 1)); err != io.EOF || time.Since(began) != want {
				t.Errorf("connection %d ends after %v with %v", i, time.Since(began), err)
			}
		}
		if synctest.Wait(); s.open.Load() != 0 {
			t.Errorf("%d connections are still listed", s.open.Load())
		}
		_ = admitted.SetReadDeadline(time.Now().Add(time.Hour))
		if _, err := admitted.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the admitted connection ends with %v", err)
		}
	})
}

// A gRPC client that is asked to leave does so by itself, so no call of it meets a connection that is being closed. A call that is
// open goes on.
func TestAStrangerIsAskedToLeave(t *testing.T) {
	s := NewStrangers()
	s.timeout = time.Hour
	rpc, checks := grpc.NewServer(), grpchealth.NewServer()
	healthpb.RegisterHealthServer(rpc, checks)
	all := NewConnections(10, 64<<20, slog.New(slog.DiscardHandler))
	l := http2Listener{s.Bound(listenBounded(t, all), func(net.Conn) bool { return false })}
	go func() { _ = rpc.Serve(l) }()
	defer rpc.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn := succeed(grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer conn.Close()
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
		caller, a := pipeStranger(t, NewStrangers())
		reader, writer := io.Pipe()
		a.servedByGRPC(writer)
		_, err := io.ReadFull(reader, make([]byte, len(certs.GoAwayFrame)))
		if err != nil || time.Since(began) != strangerTimeout-strangerNotice {
			t.Errorf("the notice comes after %v: %v", time.Since(began), err)
		}
		if _, err := caller.Read(make([]byte, 1)); err != io.EOF || time.Since(began) != strangerTimeout {
			t.Errorf("the connection ends after %v with %v", time.Since(began), err)
		}
	})
}

func TestLittleIsReadFromAStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a := pipeStranger(t, NewStrangers())
		a.bounded.Store(true)
		a.countRead(strangerBytesMax)
		began := time.Now()
		time.AfterFunc(time.Second, a.Admit)
		a.countRead(1)
		if a.countRead(1 << 30); time.Since(began) != time.Second {
			t.Errorf("the reader has waited for %v", time.Since(began))
		}
	})
}

// A client of HTTP whose token has expired reads that only after it has sent its request.
func TestOnlyTheBytesOfGRPCAreBounded(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	l := NewStrangers().Bound(certs.ListenForeignPlaintext(listenBounded(t, NewConnections(10, 64<<20, log)), log), func(net.Conn) bool { return false })
	defer l.Close()
	for start, want := range map[string]bool{"POST /v3/kv/put": false, "PRI * HTTP/2.0": true} {
		caller := succeed(net.Dial("tcp", l.Addr().String()))
		defer caller.Close()
		succeed(io.WriteString(caller, start))
		conn := succeed(l.Accept())
		defer conn.Close()
		if bounded := ConnectionAt(conn.LocalAddr()).bounded.Load(); bounded != want {
			t.Errorf("%s: bounded: %v", start, bounded)
		}
	}
}

func TestStrangersDoNotEvictIdleClients(t *testing.T) {
	const connectionsMax = 8
	port := listenBounded(t, NewConnections(connectionsMax, 64<<20, slog.New(slog.DiscardHandler)))
	accept := func() *Connection {
		caller := succeed(net.Dial("tcp", port.Addr().String()))
		t.Cleanup(func() { _ = caller.Close() })
		conn := succeed(port.Accept())
		t.Cleanup(func() { _ = conn.Close() })
		return conn.(*Connection)
	}
	idle := accept()
	idle.Admit()
	for range 3 * connectionsMax {
		accept()
	}
	if idle.closed.Err() != nil || len(port.All.open) != connectionsMax {
		t.Errorf("the idle client: %v; %d connections are open", idle.closed.Err(), len(port.All.open))
	}
}

// HTTP/2 buffers what a stranger sends, whoever serves it, and has a frame that asks it to leave.
func TestAProxyIsAStrangerLikeAClientOfGRPC(t *testing.T) {
	log, authority := slog.New(slog.DiscardHandler), certstest.NewAuthority(t, "ca")
	own := authority.Issue("etcd", certstest.Options{Server: true})
	port := succeed(certs.OpenForeignPort(certs.ForeignPortConfig{CertFile: own.CertFile, KeyFile: own.KeyFile}, log))
	secure := port.Listen(listenBounded(t, NewConnections(10, 64<<20, log)), log)
	l := http2Listener{NewStrangers().Bound(secure, func(net.Conn) bool { return false })}
	defer l.Close()
	for _, offer := range [][]string{{certs.HTTP}, {certs.HTTP, certs.GRPC}} {
		config := authority.ClientConfig(nil)
		config.NextProtos = offer
		caller := succeed(tls.Dial("tcp", l.Addr().String(), config))
		defer caller.Close()
		succeed(io.WriteString(caller, "GET /"))
		c := ConnectionAt(succeed(l.Accept()).LocalAddr())
		defer c.Close()
		if want := len(offer) == 2; c.bounded.Load() != want || (c.http2 != nil) != want {
			t.Errorf("%q: bounded: %v, gets notice: %v", offer, c.bounded.Load(), c.http2 != nil)
		}
	}
}
