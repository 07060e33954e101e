package certs

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

func TestTheNewestHandshakeGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q handshakeQueue
		var order []int
		evicted, evict := context.WithCancel(t.Context())
		for i, ctx := range []context.Context{t.Context(), evicted, t.Context()} {
			go func() {
				if ok := q.acquire(ctx); ok {
					order = append(order, i)
					q.release()
				}
			}()
			synctest.Wait()
		}
		evict()
		synctest.Wait()
		q.release()
		synctest.Wait()
		if !slices.Equal(order, []int{2, 0}) || q.free != 1 {
			t.Errorf("the order is %v, and %d slots are free", order, q.free)
		}
	})
}

func TestAHandshakeDoesNotTimeOutInTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q handshakeQueue
		began := time.Now()
		ctx, cancel := q.withTimeout(t.Context(), HandshakeTimeout)
		defer cancel()
		caller, raw := net.Pipe()
		defer raw.Close()
		time.AfterFunc(time.Second, func() { _ = tls.Client(caller, &tls.Config{ServerName: "node"}).Handshake() })
		time.AfterFunc(time.Second+time.Minute, q.release)
		_, _, _ = sniffTLS(ctx, raw, &tls.Config{}) // fails after the queue, for lack of a certificate
		<-ctx.Done()
		if took := time.Since(began); took != time.Minute+HandshakeTimeout || context.Cause(ctx) != errTooSlow {
			t.Errorf("the context ends after %v with %v", took, context.Cause(ctx))
		}
	})
}

func TestABurstOfHandshakesGetsMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		port := bufconn.Listen(1)
		defer listen(port, plainHandshaker{}, nil, new(testLog).logger(), HandshakeTimeout, 2*burstHandshakes).Close()
		for i, want := range []time.Duration{HandshakeTimeout + burstGrace, HandshakeTimeout} {
			began := time.Now()
			first, err := port.Dial()
			ok(t, err)
			for range burstHandshakes - i {
				_, err := port.Dial()
				ok(t, err)
			}
			if _, err := first.Read(make([]byte, 1)); time.Since(began) != want {
				t.Errorf("the first connection ends after %v with %v, want %v", time.Since(began), err, want)
			}
			synctest.Wait()
		}
	})
}

type portForOneHandshake struct{ net.Listener }

func (portForOneHandshake) HandshakesMax() int { return 1 }

func TestThePortLimitsItsHandshakes(t *testing.T) {
	log := new(testLog)
	l := listen(portForOneHandshake{listenLoopback(t)}, plainHandshaker{}, nil, log.logger(), time.Hour, handshakesMax)
	defer l.Close()
	first := connectSilently(t, l.Addr().String())
	connectSilently(t, l.Addr().String())
	waitForClose(t, first)
}
