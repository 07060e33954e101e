package transport

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
)

// pipes runs nodes 1 and 2 with connections in memory, so that time is virtual.
type pipes struct {
	nodes  map[shard.NodeID]*TCP
	hosts  map[shard.NodeID]*hosttest.Recorder
	log    lockedLog      // of both
	accept func(net.Conn) // takes the server's side of each connection; as a rule node 2 does
}

// inPipes runs test in a bubble of package synctest, and then closes the nodes.
func inPipes(t *testing.T, test func(t *testing.T, p *pipes)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipes{nodes: map[shard.NodeID]*TCP{}, hosts: map[shard.NodeID]*hosttest.Recorder{}}
		for node := shard.NodeID(1); node <= 2; node++ {
			cfg := testConfig(node, 1)
			cfg.Dial, cfg.Logger = p.dial, slog.New(slog.NewTextHandler(&p.log, nil))
			cfg.Addresses = func(shard.NodeID) string { return "pipe" }
			tr, err := NewTCP(cfg)
			if err != nil {
				t.Fatal(err)
			}
			p.nodes[node], p.hosts[node] = tr, hosttest.NewRecorder()
			tr.Start(p.hosts[node])
		}
		p.accept = p.nodes[2].ServeConn
		test(t, p)
		for _, tr := range p.nodes {
			tr.Close()
		}
	})
}

func (p *pipes) dial(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	p.accept(server)
	return client, nil
}

// A connection without messages stays open: both sides show that they are alive.
func TestIdleConnectionStaysOpen(t *testing.T) {
	inPipes(t, func(t *testing.T, p *pipes) {
		hosttest.Send(p.nodes[1], 2, "first")
		time.Sleep(24 * time.Hour)
		hosttest.Send(p.nodes[1], 2, "second")
		synctest.Wait()
		if s := p.nodes[1].Stats(); s.Connects != 1 || s.Disconnects != 0 {
			t.Errorf("stats %+v", s)
		}
		if got := p.hosts[2].Received[1]; len(got) != 2 {
			t.Errorf("received %q", got)
		}
	})
}

// A frame may take much longer than a node may be silent.
func TestSlowFrameArrives(t *testing.T) {
	inPipes(t, func(t *testing.T, p *pipes) {
		p.accept = func(c net.Conn) { p.nodes[2].ServeConn(slowReader{c}) }
		began := time.Now()
		hosttest.Send(p.nodes[1], 2, strings.Repeat("x", 1<<20))
		for p.nodes[2].Stats().FramesReceived == 0 && time.Since(began) < time.Hour {
			time.Sleep(time.Second)
		}
		if took := time.Since(began); took < 2*time.Minute {
			t.Fatalf("it took only %v", took)
		}
		if s := p.nodes[1].Stats(); s.Connects != 1 || s.Disconnects != 0 {
			t.Errorf("stats %+v", s)
		}
	})
}

// slowReader reads 4 KiB a second.
type slowReader struct{ net.Conn }

func (c slowReader) Read(b []byte) (int, error) {
	time.Sleep(time.Second)
	return c.Conn.Read(b[:min(len(b), 4<<10)])
}

// A node that accepts and says nothing more is given up: before the handshake reply after
// HandshakeTimeout, and later after SilenceMax, whether messages wait for it or not.
func TestSilentNodeIsGivenUp(t *testing.T) {
	for name, c := range map[string]struct {
		answers, reads bool
		within         time.Duration
	}{
		"before the handshake": {false, true, 3 * time.Second},
		"idle":                 {true, true, 15 * time.Second},
		"stops reading":        {true, false, 15 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inPipes(t, func(t *testing.T, p *pipes) {
				p.accept = func(server net.Conn) {
					go func() {
						conn := newPeerConn(server)
						if _, err := conn.Receive(handshakeBytesMax); err != nil {
							t.Error(err)
						}
						if c.answers {
							_ = conn.Send(appendHandshakeReply(nil, &handshakeReply{Cluster: testCluster, Node: 2, Incarnation: 1,
								Versions: testVersions}), nil)
						}
						for c.reads {
							if _, err := conn.Receive(1 << 20); err != nil {
								return
							}
						}
					}()
				}
				began := time.Now()
				hosttest.Send(p.nodes[1], 2, "x")
				p.hosts[1].Await(t, "the report", func() bool { return p.hosts[1].Unreachable[2] == 1 })
				if took := time.Since(began); took > c.within || took < c.within/2 {
					t.Errorf("noticed after %v, want about %v", took, c.within)
				}
			})
		})
	}
}

// A lost connection is tried again although nothing waits. Only a failure of that attempt counts as a refusal.
func TestResetIsNoRefusal(t *testing.T) {
	for _, accepted := range []int{1, 2} {
		inPipes(t, func(t *testing.T, p *pipes) {
			connections := 0
			p.accept = func(server net.Conn) {
				connections++
				number := connections
				go func() {
					defer server.Close()
					conn := newPeerConn(server)
					if _, err := conn.Receive(handshakeBytesMax); err != nil || number > accepted {
						return
					}
					_ = conn.Send(appendHandshakeReply(nil, &handshakeReply{Cluster: testCluster, Node: 2, Incarnation: 1,
						Versions: testVersions}), nil)
					_, _ = conn.Receive(1 << 20) // the first connection ends with the message
				}()
			}
			hosttest.Send(p.nodes[1], 2, "x")
			time.Sleep(time.Second)
			host := p.hosts[1]
			host.Mu.Lock()
			defer host.Mu.Unlock()
			if host.Unreachable[2] != 1 || host.Refused[2] != 2-accepted {
				t.Errorf("%d connections are accepted: %d losses and %d refusals", accepted, host.Unreachable[2], host.Refused[2])
			}
		})
	}
}

// A node closes connections whose other side says nothing.
func TestSilentClientIsGivenUp(t *testing.T) {
	for name, first := range map[string][]byte{"no handshake": nil, "a handshake alone": appendHandshakeRequest(nil, &handshakeRequest{Cluster: testCluster, Node: 7, Incarnation: 1, Process: 1, Target: 1,
		Versions: testVersions})} {
		t.Run(name, func(t *testing.T) {
			inPipes(t, func(t *testing.T, p *pipes) {
				client, server := net.Pipe()
				defer client.Close()
				p.nodes[1].ServeConn(server)
				conn := newPeerConn(client)
				if first != nil {
					if err := conn.Send(first, nil); err != nil {
						t.Fatal(err)
					}
				}
				began := time.Now()
				for err := error(nil); err == nil; {
					_, err = conn.Receive(handshakeBytesMax)
				}
				if took := time.Since(began); took < time.Second || took > 16*time.Second {
					t.Errorf("closed after %v", took)
				}
			})
		})
	}
}

// The reason of a timeout is the silence.
func TestSilenceIsNamed(t *testing.T) {
	client, server := net.Pipe()
	defer server.Close()
	defer client.Close()
	conn := newPeerConn(client)
	if err := conn.watch(time.Millisecond, false); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Receive(1); !errors.Is(err, errSilent) || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error(err)
	}
}

// pausedReader is a connection of a process that is paused during its first read.
type pausedReader struct {
	net.Conn
	pause time.Duration
}

func (c *pausedReader) Read(b []byte) (int, error) {
	time.Sleep(c.pause)
	c.pause = 0
	return c.Conn.Read(b)
}

// A server answers only when something has arrived, so its next sign of life comes some time after the pause.
func TestOwnPauseIsNoSilence(t *testing.T) {
	const silenceMax = 15 * time.Second
	for _, pause := range []time.Duration{silenceMax - time.Second, silenceMax + time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			defer client.Close()
			conn := newPeerConn(&pausedReader{client, pause})
			if err := conn.watch(silenceMax, false); err != nil {
				t.Fatal(err)
			}
			answer := time.AfterFunc(pause+2*aliveInterval(silenceMax), func() {
				_ = newPeerConn(server).Send([]byte{frameAlive}, nil)
			})
			defer answer.Stop()
			if _, err := conn.Receive(1); err != nil {
				t.Errorf("after a pause of %v: %v", pause, err)
			}
		})
	}
}

func TestOwnPauseFailsNoHandshake(t *testing.T) {
	inPipes(t, func(t *testing.T, p *pipes) {
		p.accept = func(server net.Conn) {
			p.accept = p.nodes[2].ServeConn
			time.Sleep(time.Minute) // on the goroutine that connects
			_ = server.Close()
		}
		hosttest.Send(p.nodes[1], 2, "x")
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if got, log := p.hosts[2].Received[1], p.log.String(); len(got) != 1 || log != "" {
			t.Errorf("received %q, log %q", got, log)
		}
	})
}

// A reply of an earlier incarnation is an error only if the later one was known before the request.
func TestLateReplyIsNoError(t *testing.T) {
	for _, stays := range []bool{false, true} {
		inPipes(t, func(t *testing.T, p *pipes) {
			replies := 0
			p.accept = func(server net.Conn) {
				reply := handshakeReply{Cluster: testCluster, Node: 2, Incarnation: 1, Versions: testVersions}
				if replies++; replies > 1 && !stays {
					reply.Incarnation = 2
				}
				go func() {
					conn := newPeerConn(server)
					_, err := conn.Receive(handshakeBytesMax)
					if _, refused := p.nodes[1].identities.admit(2, 2, 0, nil); refused != nil {
						t.Error(refused)
					}
					_ = conn.Send(appendHandshakeReply(nil, &reply), nil)
					for err == nil {
						_, err = conn.Receive(1 << 20)
					}
				}()
			}
			hosttest.Send(p.nodes[1], 2, "x")
			synctest.Wait()
			log, sent := p.log.String(), p.nodes[1].Stats().MessagesSent == 1
			if strings.Contains(log, StaleIncarnation.String()) != stays || sent == stays {
				t.Errorf("the earlier incarnation stays: %v; sent: %v; log %q", stays, sent, log)
			}
		})
	}
}
