package server

import (
	"context"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/server/internal/authn"
)

// revokingStream is a stream whose caller loses a right while the node waits for a frame.
type revokingStream struct {
	lost error
	sent int
}

func (s *revokingStream) Receive(int) ([]byte, error) {
	s.lost = authn.ErrRightsChanged
	return []byte("frame"), nil
}

func (s *revokingStream) Send([]byte, *api.FramePool) error {
	s.sent++
	return nil
}

// A lost right also ends the stream, but that may be after the revocation has returned.
func TestNoFramePassesAfterALostRight(t *testing.T) {
	inner := &revokingStream{}
	s := &checkedStream{t.Context(), inner, func(context.Context) error { return inner.lost }}
	if err := s.Send(nil, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Receive(1); err != authn.ErrRightsChanged {
		t.Errorf("a frame is received: %v", err)
	}
	if err := s.Send(nil, nil); err != authn.ErrRightsChanged || inner.sent != 1 {
		t.Errorf("%d frames are sent: %v", inner.sent, err)
	}
}
