package transport

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfVersionedHandshakes(t *testing.T) {
	s := goldentest.NewSamples(t, "v2_peer_frames", *update)
	request, reply := goldenRequest, goldenReply
	request.Versions = clusterversion.State{Newest: 300, Minimum: 2, Active: 1}
	reply.Versions = clusterversion.State{Newest: 4, Minimum: 3, Active: 2}
	addHandshake(t, s, appendHandshakeRequest(nil, &request), appendHandshakeReply(nil, &reply), request, reply)
	s.Bytes("refusal: too old", appendRefusal(nil, &RefusedError{Reason: TooOld, Text: "why"}))
	s.Bytes("refusal: old store", appendRefusal(nil, &RefusedError{Reason: OldStore, Text: "why"}))
	s.Check()
}
