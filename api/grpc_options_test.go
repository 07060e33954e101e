package api

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
)

func TestIdleClientsArePingedAndMayPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, server := bufconn.Listen(1<<16), grpc.NewServer(ServerOptions()...)
		go func() { _ = server.Serve(l) }()
		defer server.Stop()
		conn, err := l.Dial()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		const preface, emptySettings, typePing = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "\x00\x00\x00\x04\x00\x00\x00\x00\x00", 6
		if _, err := io.WriteString(conn, preface+emptySettings); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		for header := make([]byte, 9); header[3] != typePing; {
			if _, err := io.ReadFull(conn, header); err != nil {
				t.Fatal(err)
			}
			if _, err := io.CopyN(io.Discard, conn, int64(header[2])); err != nil { // all these frames are short
				t.Fatal(err)
			}
		}
		if idle := time.Since(began); idle >= 30*time.Second {
			t.Errorf("the first ping comes after %v, when a load balancer has closed the connection", idle)
		}
		_, _ = io.Copy(io.Discard, conn)
		if paused := time.Since(began); paused < 2*time.Hour {
			t.Errorf("a client that does not answer is closed after %v", paused)
		}
	})
}
