package policyseq

import "github.com/kiloraft/kiloraft/internal/codec"

// frameKind is the first byte of a frame that has a sequence number, as a uvarint. Connections for raft messages and
// client streams both have this frame, so neither gives the kind to another one.
const frameKind byte = 20

// IsFrame reports whether a frame has a sequence number.
func IsFrame(frame []byte) bool { return len(frame) > 0 && frame[0] == frameKind }

// DecodeFrame decodes a whole frame.
func DecodeFrame(frame []byte) (sequence uint64, err error) {
	r := codec.NewReader(frame)
	r.Format(frameKind)
	sequence = r.Uvarint()
	return sequence, r.Done()
}

// Sender tells the other end of one connection what its node has heard. It is not safe for concurrent use.
type Sender struct {
	Heard *Heard
	sent  uint64
}

// TakeFrame returns the frame that must be sent ahead of all that the node has queued so far, or nil if the other end
// has the number.
func (s *Sender) TakeFrame() []byte {
	sequence := s.Heard.Sequence()
	if sequence <= s.sent {
		return nil
	}
	s.sent = sequence
	return codec.AppendUvarints([]byte{frameKind}, sequence)
}
