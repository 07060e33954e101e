package transport

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfVersionedHandshakes(t *testing.T) {
	s := goldentest.NewSamples(t, "v2_peer_frames", *update)
	request, reply := goldenRequest, goldenReply
	request.Versions = handshakeVersions{Newest: 300, Minimum: 2, Active: 1}
	reply.Versions = handshakeVersions{Newest: 4, Minimum: 3, Active: 2}
	addHandshake(t, s, request, reply)
	s.Bytes("refusal: too old", appendRefusal(nil, &RefusedError{Reason: TooOld, Text: "why"}))
	s.Bytes("refusal: old store", appendRefusal(nil, &RefusedError{Reason: OldStore, Text: "why"}))
	s.Check()
}
