package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/kiloraft/kiloraft/shard"
)

// slowToClose loses every race between a write and Close.
type slowToClose struct{ net.Conn }

func (c slowToClose) Close() error {
	time.Sleep(time.Second)
	return c.Conn.Close()
}

// handshakeWith returns the error of a client whose server runs serve.
func handshakeWith(t *testing.T, client *Source, serve func(raw net.Conn)) error {
	port := bufconn.Listen(64 << 10)
	served := make(chan struct{})
	go func() {
		defer close(served)
		if raw, err := port.Accept(); err == nil {
			serve(raw)
		}
	}()
	raw, err := port.Dial()
	ok(t, err)
	defer raw.Close()
	conn, _, err := client.ClientCredentials().ClientHandshake(t.Context(), "127.0.0.1:7400", raw)
	if err == nil {
		defer conn.Close()
		_, err = conn.Read(make([]byte, 1))
	}
	<-served
	return err
}

// A node ends the handshakes of its port when it has been initialized, when it stops, and when there are too many. Other
// nodes join just then, and would exit after an alert.
func TestAnAbandonedHandshakeSendsNoAlert(t *testing.T) {
	for _, moment := range []string{"in the queue", "while the caller is verified"} {
		t.Run(moment, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node, err := OpenNode(makeCerts(t), "", new(testLog).logger())
				ok(t, err)
				err = handshakeWith(t, node, func(raw net.Conn) {
					ctx, abandon := context.WithCancel(t.Context())
					defer abandon()
					if moment == "in the queue" {
						ctx = context.WithValue(ctx, awaitCPUKey{}, func() { abandon() })
					}
					config := node.bundle().serverConfig(tls.RequireAndVerifyClientCert, []string{GRPC})
					config.VerifyConnection = func(tls.ConnectionState) error {
						abandon()
						return errors.New("the lookup of its names was canceled")
					}
					_, _, _ = sniffTLS(ctx, slowToClose{raw}, config)
				})
				if alert, is := errors.AsType[*net.OpError](err); err == nil || errors.Is(err, shard.ErrDenied) ||
					(is && alert.Op == "remote error") {
					t.Errorf("the caller gets %v", err)
				}
				time.Sleep(time.Minute) // the closes and the recheck end
			})
		})
	}
}

func TestAnInternalErrorOfTLSIsNoDenial(t *testing.T) {
	node, err := OpenNode(makeCerts(t), "", new(testLog).logger())
	ok(t, err)
	fail := func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, context.Canceled }
	err = handshakeWith(t, node, func(raw net.Conn) {
		_ = tls.Server(raw, &tls.Config{GetConfigForClient: fail}).Handshake()
	})
	if err == nil || errors.Is(err, shard.ErrDenied) {
		t.Errorf("the caller gets %v", err)
	}
}
