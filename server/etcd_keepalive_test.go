package server

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kiloraft/kiloraft/etcd/member"
)

// The client sends ten pings, 2 s apart, and then hangs.
func TestKeepaliveFlagsOfAMember(t *testing.T) {
	const lastPing = 20 * time.Second
	for want, m := range map[time.Duration]*member.Config{
		9 * time.Second:                         {}, // gRPC closes a second after the fourth ping
		lastPing + 2*time.Hour + 20*time.Second: {ClientPingMin: time.Second},
		lastPing + 63*time.Second: {ClientPingMin: time.Second, PingIdle: 3 * time.Second,
			PingTimeout: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, rpc := bufconn.Listen(1<<16), grpc.NewServer((&server{cfg: Config{Member: m}}).etcdOptions()...)
			go func() { _ = rpc.Serve(l) }()
			defer rpc.Stop()
			conn, began, closed := succeed(l.Dial()), time.Now(), make(chan time.Duration)
			defer conn.Close()
			go func() { _, _ = io.Copy(io.Discard, conn); closed <- time.Since(began) }()
			succeed(io.WriteString(conn, http2.ClientPreface))
			frames := http2.NewFramer(conn, nil)
			_ = frames.WriteSettings()
			for range 10 {
				time.Sleep(lastPing / 10)
				_ = frames.WritePing(false, [8]byte{})
			}
			if got := <-closed; got != want {
				t.Errorf("the connection is closed after %v, want %v", got, want)
			}
		})
	}
}
