package transport

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// An urgent frame overtakes the queue, but not the frame that is being written, and a frame of 1 MiB occupies a slow
// link for a second. So a large frame leaves in fragments, and urgent frames leave between them:
//
//	fragment, fragment, urgent frame, fragment, last fragment, position
//
// A fragment is its kind and the next bytes of the frame's messages. The receiver delivers the messages when the last
// fragment has arrived. Only one frame is in fragments at a time, and what has arrived of it ends with the connection.

// fragmentBytes is the size of a fragment with its length and kind. It fills four TLS records exactly.
const fragmentBytes = 64 << 10

// frameWriter writes the frames of messages to one connection. It is not safe for concurrent use.
type frameWriter struct {
	peer   *peer
	conn   *peerConn
	told   uint64 // the last position on this connection
	policy policyseq.Sender
}

// send writes a frame and recycles it.
func (w *frameWriter) send(ctx context.Context, f *messageFrame) (err error) {
	defer f.recycle()
	t := w.peer.transport
	if len(f.bytes) > fragmentBytes && !f.urgent {
		err = w.writeFragments(ctx, f.bytes)
	} else {
		err = w.writeWithPosition(api.SealFrame(f.bytes))
	}
	if err != nil {
		t.counters.messagesDropped.Add(uint64(f.messages))
		return err
	}
	t.counters.framesSent.Add(1)
	t.counters.messagesSent.Add(uint64(f.messages))
	return nil
}

// writeFragments writes a frame in fragments, and the urgent frames that arrive meanwhile. It copies nothing: the
// header of a fragment overwrites the end of the previous one.
func (w *frameWriter) writeFragments(ctx context.Context, frame []byte) error {
	for ; len(frame) > fragmentBytes; frame = frame[fragmentBytes-frameOverhead:] {
		if err := w.write(sealFragment(frame[:fragmentBytes], frameFragment)); err != nil {
			return err
		}
		urgent, err := w.peer.takeFrame(ctx, (*frameQueue).takeUrgent)
		if urgent != nil {
			err = w.send(ctx, urgent)
		}
		if err != nil {
			return err
		}
	}
	return w.writeWithPosition(sealFragment(frame, frameLastFragment))
}

// sealFragment writes the length and the kind of a fragment into its first bytes.
func sealFragment(b []byte, kind byte) []byte {
	b[api.FrameHeaderBytes] = kind
	return api.SealFrame(b)
}

// writeWithPosition is write for a frame that completes messages. The same write has the store's position, if that
// has risen.
func (w *frameWriter) writeWithPosition(frame []byte) error {
	if position := w.peer.transport.cfg.Witness.Position(); position > w.told {
		frame, w.told = appendPosition(frame, position), position
	}
	return w.write(frame)
}

// write writes a sealed frame. A sequence number of the policy that has risen precedes it.
func (w *frameWriter) write(frame []byte) error {
	if ahead := w.policy.TakeFrame(); ahead != nil {
		if err := w.conn.Send(ahead, nil); err != nil {
			return err
		}
	}
	if _, err := w.conn.Write(frame); err != nil {
		return err
	}
	w.peer.transport.counters.bytesSent.Add(uint64(len(frame)))
	return nil
}

func isFragment(frame []byte) bool {
	return len(frame) > 0 && (frame[0] == frameFragment || frame[0] == frameLastFragment)
}

// fragmentJoiner joins the fragments that arrive on one connection. It holds memory only while a frame is incomplete.
type fragmentJoiner struct {
	bytesMax int           // of a frame with its kind, as if it had arrived whole
	messages *bytes.Buffer // nil between two frames
}

var joinedMessages = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// add adds a fragment. If that is the last one, it passes the frame's messages to deliver, which must not keep them.
func (j *fragmentJoiner) add(fragment []byte, deliver func(messages []byte) error) error {
	if j.messages == nil {
		j.messages = joinedMessages.Get().(*bytes.Buffer)
		j.messages.Reset()
	}
	if j.messages.Len()+len(fragment) > j.bytesMax {
		return fmt.Errorf("%w: the fragments of a frame exceed the limit of %d bytes", shard.ErrMalformed, j.bytesMax)
	}
	j.messages.Write(fragment[1:])
	if fragment[0] != frameLastFragment {
		return nil
	}
	err := deliver(j.messages.Bytes())
	joinedMessages.Put(j.messages)
	j.messages = nil
	return err
}
