package rpc

// The response of a stream waits for the budget, because a refusal would end the stream. It waits before it is encoded,
// so its handler holds only what it has counted itself.

import (
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/rpc/admission"
)

const (
	// promptBytes is what a response may cost without waiting behind larger ones.
	promptBytes = 32 << 10
	// streamProgressBytes is how much of a stream's response its client must read to show progress.
	streamProgressBytes = 64 << 10
)

// Translator is a Transport that sends responses in another form than protobuf.
type Translator interface {
	// TranslationBytes returns an upper bound of the memory that Translate needs.
	TranslationBytes(encoded []byte) int
	// Translate returns the other form, which does not refer to encoded.
	Translate(encoded []byte) ([]byte, error)
	// WriteTranslation returns when a result of Translate is written, or soon after the call has ended. It calls
	// progress whenever the client has taken a chunk.
	WriteTranslation(text []byte, progress func()) error
}

// StreamResponse is what SendMsg of a Translator gets for a response that the handler of a stream has collected.
type StreamResponse interface {
	WriteAs(t Translator, text []byte) error
}

// Receiver returns the client of a stream, or nil if the call is unary.
func (c *Call) Receiver() *admission.Receiver { return c.receiver }

// dropUnread frees the responses that the client of a stream does not read.
func (c *Call) dropUnread() {
	c.cancel(admission.ErrUnread)
	if _, ok := c.transport.(Translator); !ok {
		c.disconnect()
	}
}

// awaitMemory reserves what a response of a stream costs. size is that of its encoding.
func (c *Call) awaitMemory(out *encodedResponse, size int, cost func() (int, error)) error {
	if size <= promptBytes {
		bytes, err := cost()
		if err != nil || (bytes <= promptBytes && out.memory.Reserve(bytes) == nil) {
			return err
		}
	}
	if err := out.memory.AwaitSend(c, c.receiver, cost); err != nil {
		return err
	}
	if err := c.checkCaller(); err != nil {
		return withheldError{err}
	}
	return nil
}

// sendTranslated sends a response of a stream. It waits once for the memory of both forms: responses that held one
// while they waited for the other could fill the budget.
func (c *Call) sendTranslated(t Translator, out *encodedResponse, response proto.Message, size int) error {
	defer out.memory.Close()
	held := 0
	err := c.awaitMemory(out, size, func() (int, error) {
		if held == 0 {
			if err := out.encode(response, size); err != nil {
				return 0, err
			}
			held = size + t.TranslationBytes(out.SliceBuffer)
		}
		return held, nil
	})
	if err != nil {
		return err
	}
	text, err := t.Translate(out.SliceBuffer)
	if err != nil {
		return err
	}
	out.SliceBuffer = nil
	out.memory.Release(max(held-cap(text), 0))
	c.Method.SentBytes.Add(uint64(size))
	c.record.Sending(describeResponse(response, size))
	defer c.record.Sent()
	return out.WriteAs(t, text)
}

// WriteAs writes the translation of a stream's response, and tracks whether the client reads it.
func (r *encodedResponse) WriteAs(t Translator, text []byte) error {
	receiver := r.call.receiver
	receiver.BeginResponse()
	defer receiver.EndResponse()
	return t.WriteTranslation(text, receiver.NoteProgress)
}

var _ StreamResponse = (*encodedResponse)(nil)
