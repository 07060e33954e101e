package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

const (
	fragmentPayload = fragmentBytes - frameOverhead
	policyFrame     = 20
)

// randomText returns a text in which a misplaced byte shows.
func randomText(size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(b) // it never fails
	return string(b)
}

func sendUrgent(t *TCP, text string) {
	size, encode := hosttest.Message(text)
	t.SendUrgent(2, size, encode)
}

// receivedAfter returns what node 2 has received after a time.
func (p *pipes) receivedAfter(d time.Duration) []string {
	time.Sleep(d)
	synctest.Wait()
	host := p.hosts[2]
	host.Mu.Lock()
	defer host.Mu.Unlock()
	return slices.Clone(host.Received[1])
}

// The large frame takes four minutes, and each fragment longer than a node may be silent.
func TestUrgentMessageOvertakesALargeFrame(t *testing.T) {
	large := randomText(1 << 20)
	inPipes(t, func(t *testing.T, p *pipes) {
		p.accept = func(c net.Conn) { p.nodes[2].ServeConn(slowReader{c}) }
		hosttest.Send(p.nodes[1], 2, large)
		time.Sleep(time.Minute)
		hosttest.Send(p.nodes[1], 2, "ordinary")
		sendUrgent(p.nodes[1], "urgent")
		if got := p.receivedAfter(20 * time.Second); !slices.Equal(got, []string{"urgent"}) {
			t.Errorf("during the large frame, received %.10q", got)
		}
		if got := p.receivedAfter(time.Hour); !slices.Equal(got, []string{"urgent", large, "ordinary"}) {
			t.Errorf("received %.10q", got)
		}
		s, received := p.nodes[1].Stats(), p.nodes[2].Stats().FramesReceived
		if s.Disconnects != 0 || s.MessagesSent != 3 || s.FramesSent != 3 || received != 3 {
			t.Errorf("%d frames were received; stats %+v", received, s)
		}
	})
}

func TestFragmentsEndWithTheirConnection(t *testing.T) {
	inPipes(t, func(t *testing.T, p *pipes) {
		p.accept = func(c net.Conn) {
			p.accept = p.nodes[2].ServeConn
			p.nodes[2].ServeConn(slowReader{c})
			time.AfterFunc(time.Minute, func() { _ = c.Close() })
		}
		hosttest.Send(p.nodes[1], 2, randomText(1<<20))
		time.Sleep(2 * time.Minute)
		if p.nodes[2].Stats().BytesReceived == 0 {
			t.Error("no fragment has arrived")
		}
		next := randomText(1<<20 + 1)
		hosttest.Send(p.nodes[1], 2, next)
		if got := p.receivedAfter(time.Second); !slices.Equal(got, []string{next}) {
			t.Errorf("received %.10q", got)
		}
		if s := p.nodes[1].Stats(); s.Connects != 2 || s.MessagesDropped != 1 || s.MessagesSent != 1 {
			t.Errorf("stats %+v", s)
		}
	})
}

func TestEndlessFragmentsAreRefused(t *testing.T) {
	inPipes(t, func(t *testing.T, p *pipes) {
		client, server := net.Pipe()
		defer client.Close()
		p.nodes[1].ServeConn(server)
		conn := newPeerConn(client)
		if err := conn.Send(handshakeOf(7, 1, 1), nil); err != nil {
			t.Fatal(err)
		}
		if _, err := answer(t, conn); err != nil {
			t.Fatal(err)
		}
		fragment := sealFragment(make([]byte, frameOverhead+1<<20), frameFragment)
		for range api.PeerFrameBytesMax >> 20 { // with its kind, the frame is one byte too long
			if _, err := conn.Write(fragment); err != nil {
				t.Fatal(err)
			}
		}
		_, err := answer(t, conn)
		if refused, ok := errors.AsType[*RefusedError](err); !ok || refused.Reason != Malformed {
			t.Error(err)
		}
	})
}

// recordedConn keeps what is written to it.
type recordedConn struct {
	net.Conn
	written    bytes.Buffer
	afterFirst func() // is called after the first write; may be nil
}

func (c *recordedConn) Write(b []byte) (int, error) {
	c.written.Write(b)
	if c.written.Len() == len(b) && c.afterFirst != nil {
		c.afterFirst()
	}
	return len(b), nil
}

// frames returns the frames that were written, and the kind of each.
func (c *recordedConn) frames(t *testing.T) (frames [][]byte, kinds []byte) {
	r := api.NewFrameReader(bytes.NewReader(c.written.Bytes()))
	for {
		frame, err := r.Next(api.PeerFrameBytesMax)
		if err == io.EOF {
			return frames, kinds
		}
		if err != nil {
			t.Fatal(err)
		}
		frames, kinds = append(frames, bytes.Clone(frame)), append(kinds, frame[0])
	}
}

// newRecordedWriter returns a writer. witness may be nil.
func newRecordedWriter(t *testing.T, witness *Witness) (*frameWriter, *recordedConn) {
	cfg := testConfig(1, 1)
	cfg.Witness = witness
	cfg.setDefaults()
	conn := &recordedConn{}
	p := newPeer(&TCP{cfg: cfg, ctx: t.Context()}, 2)
	heard := policyseq.NewHeard(func() {})
	return &frameWriter{peer: p, conn: newPeerConn(conn), policy: policyseq.Sender{Heard: heard}}, conn
}

func frameOf(messages string) *messageFrame {
	f := newMessageFrame()
	f.add(len(messages), func(b []byte) []byte { return append(b, messages...) })
	return f
}

func TestFormatOfFragments(t *testing.T) {
	s := goldentest.NewSamples(t, "v13_peer_frames", *update)
	s.Bytes("fragment, with the frame's length", sealFragment([]byte("-----fir"), frameFragment))
	s.Bytes("last fragment, with the frame's length", sealFragment([]byte("-----st"), frameLastFragment))
	s.Check()
}

func TestFragmentsAreJoinedAtEveryBoundary(t *testing.T) {
	joiner := fragmentJoiner{bytesMax: api.PeerFrameBytesMax}
	for size, want := range map[int][]byte{
		fragmentPayload:       {frameMessages},
		fragmentPayload + 1:   {frameFragment, frameLastFragment},
		2 * fragmentPayload:   {frameFragment, frameLastFragment},
		2*fragmentPayload + 1: {frameFragment, frameFragment, frameLastFragment},
	} {
		w, conn := newRecordedWriter(t, nil)
		messages := randomText(size)
		if err := w.send(t.Context(), frameOf(messages)); err != nil {
			t.Fatal(err)
		}
		frames, kinds := conn.frames(t)
		got := string(frames[0][1:])
		for _, frame := range slices.DeleteFunc(frames, func(frame []byte) bool { return !isFragment(frame) }) {
			if err := joiner.add(frame, func(b []byte) error { got = string(b); return nil }); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(kinds, want) || got != messages || joiner.messages != nil {
			t.Errorf("%d bytes leave in frames of kinds %d, and arrive as %d bytes", size, kinds, len(got))
		}
	}
}

// The policy's sequence number precedes the messages that were sent after it has risen, and the position follows them.
// An urgent frame is never divided.
func TestOrderOfFramesAmongFragments(t *testing.T) {
	store := startOnStore(t, newTCPFixture(t), 1, vfs.NewCrashableMem())
	w, conn := newRecordedWriter(t, store.witness)
	conn.afterFirst = func() {
		w.policy.Heard.Raise(5)
		w.peer.queue.addUrgent(hosttest.Message(randomText(2 * fragmentBytes)))
	}
	for _, want := range [][]byte{
		{frameFragment, policyFrame, frameMessages, framePosition, frameFragment, frameLastFragment},
		{frameFragment, frameFragment, frameLastFragment, framePosition},
	} {
		store.write()
		if err := w.send(t.Context(), frameOf(randomText(3*fragmentPayload))); err != nil {
			t.Fatal(err)
		}
		if _, kinds := conn.frames(t); !bytes.Equal(kinds, want) {
			t.Errorf("frames of kinds %d, want %d", kinds, want)
		}
		*conn = recordedConn{}
	}
}

// A message that is sent after the cluster version was raised must not reach an older node.
func TestEndedConnectionTakesNoUrgentFrame(t *testing.T) {
	w, conn := newRecordedWriter(t, nil)
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	conn.afterFirst = func() {
		cancel(errVersionRaised)
		w.peer.queue.addUrgent(hosttest.Message("urgent"))
	}
	err := w.send(ctx, frameOf(randomText(3*fragmentPayload)))
	if _, kinds := conn.frames(t); !errors.Is(err, errVersionRaised) || !bytes.Equal(kinds, []byte{frameFragment}) {
		t.Errorf("frames of kinds %d, %v", kinds, err)
	}
}

// FuzzFragments reads any bytes as frames. The fragments among them are delivered completely, in order and within the limit.
func FuzzFragments(f *testing.F) {
	const bytesMax = 16
	first, last := sealFragment([]byte("-----first"), frameFragment), sealFragment([]byte("-----last"), frameLastFragment)
	f.Add(slices.Concat(first, last, last, first))
	f.Add(slices.Concat(first, first, first, last))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, joiner := api.NewFrameReader(bytes.NewReader(b)), fragmentJoiner{bytesMax: bytesMax}
		var want []byte
		for frame, err := r.Next(len(b)); err == nil; frame, err = r.Next(len(b)) {
			if !isFragment(frame) {
				continue
			}
			want = append(want, frame[1:]...)
			delivered := false
			err := joiner.add(frame, func(messages []byte) error {
				if delivered = true; !bytes.Equal(messages, want) {
					t.Fatalf("delivered %q, want %q", messages, want)
				}
				return nil
			})
			if len(want) >= bytesMax {
				if !errors.Is(err, shard.ErrMalformed) || delivered {
					t.Fatalf("%d bytes are accepted: %v", len(want), err)
				}
				return
			}
			if err != nil || delivered != (frame[0] == frameLastFragment) {
				t.Fatalf("kind %d: delivered: %v, %v", frame[0], delivered, err)
			}
			if delivered {
				want = nil
			}
		}
	})
}
