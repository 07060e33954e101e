package transport

import (
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// lockedLog is a log that the test reads while the transport runs.
type lockedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// A handshake from before what the node has seen is always refused. It is reported only if its sender still waits for the answer.
func TestLateHandshakeIsNoError(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	for _, c := range []struct {
		incarnation, position uint64
		reason                Reason
	}{{5, 400, WentBack}, {4, 400, StaleIncarnation}} {
		for _, sender := range []string{"has hung up", "is cut off", "waits"} {
			t.Run(c.reason.String()+" and "+sender, func(t *testing.T) {
				t.Parallel()
				var log lockedLog
				n := startOnStore(t, newTCPFixture(t), 1, vfs.NewCrashableMem(), func(c *Config) {
					c.Logger, c.HandshakeTimeout = slog.New(slog.NewTextHandler(&log, nil)), 2*time.Second
				})
				// open returns the sender's side of a connection, and a channel that is closed when the node is done with it.
				open := func(incarnation, position uint64) (*peerConn, chan struct{}) {
					client, server := net.Pipe()
					conn, done := newPeerConn(client), make(chan struct{})
					t.Cleanup(func() { _ = client.Close() })
					go func() {
						defer close(done)
						n.receive(newPeerConn(server))
					}()
					h := handshakeRequest{Cluster: testCluster, Node: 7, Incarnation: incarnation, Process: incarnation, Target: 1,
						Versions: n.gate.State(),
						Past:     &past{lineage: storage.Lineage{{Incarnation: incarnation, Nonce: 1}}, position: position}}
					n.check(conn.Send(appendHandshakeRequest(nil, &h), nil))
					return conn, done
				}
				newest, ended := open(5, 500)
				_, err := answer(t, newest)
				n.check(errors.Join(err, newest.Close()))
				<-ended

				conn, done := open(c.incarnation, c.position)
				if sender != "has hung up" {
					_, err := answer(t, conn)
					if refused, ok := errors.AsType[*RefusedError](err); !ok || refused.Reason != c.reason {
						t.Errorf("the answer: %v", err)
					}
				}
				if sender != "is cut off" {
					n.check(conn.Close())
				}
				<-done
				logged, noted := strings.Contains(log.String(), c.reason.String()), len(n.witness.Refusals()) > 0
				if want := sender == "waits"; logged != want || noted != want {
					t.Errorf("refusals %+v, log %q", n.witness.Refusals(), log.String())
				}
			})
		}
	}
}
