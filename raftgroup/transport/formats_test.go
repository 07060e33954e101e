package transport

import (
	"flag"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

var (
	goldenCluster = shard.ClusterID{0xde, 0xad, 0xbe, 0xef, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	goldenRequest = handshakeRequest{Cluster: goldenCluster, Node: 300, Incarnation: 7, Process: 1 << 63, Target: 4, Address: "node.example:7400"}
	goldenReply   = handshakeReply{Cluster: goldenCluster, Node: 4, Incarnation: 300, Process: 1 << 62}
)

// addHandshake adds the samples of a request and its reply, and checks what they are decoded to.
func addHandshake(t *testing.T, s *goldentest.Samples, requestFrame, replyFrame []byte, request handshakeRequest,
	reply handshakeReply) {
	if got, err := decodeHandshakeRequest(s.Bytes("handshake request", requestFrame)); got != request || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if got, err := decodeHandshakeReply(s.Bytes("handshake reply", replyFrame)); got != reply || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

func TestFormatOfFrames(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_peer_frames", *update)
	request, reply := goldenRequest, goldenReply
	request.Versions, reply.Versions = clusterversion.Initial, clusterversion.Initial
	addHandshake(t, s, unversioned(appendHandshakeRequest(nil, &request), request.Versions),
		unversioned(appendHandshakeReply(nil, &reply), reply.Versions), request, reply)
	s.Bytes("refusal", appendRefusal(nil, &RefusedError{Reason: WrongCluster, Text: "why"}))
	s.Text("reasons: wrong cluster, wrong node, own node, stale incarnation, copied store, not ready, too many nodes, malformed",
		"%d", []Reason{WrongCluster, WrongNode, OwnNode, StaleIncarnation, CopiedStore, NotReady, TooManyNodes, Malformed})

	frame := newMessageFrame()
	defer frame.recycle()
	for _, message := range []string{"first", "second"} {
		frame.add(len(message), func(b []byte) []byte { return append(b, message...) })
	}
	s.Bytes("two messages, with the frame's length", api.SealFrame(frame.bytes))
	s.Bytes("sign of life", []byte{frameAlive})

	s.Bytes("header of a snapshot", appendSnapshotHeader(nil, []byte("header"), false))
	s.Bytes("header of a large snapshot", appendSnapshotHeader(nil, []byte("header"), true))
	s.Bytes("ready for the chunks", []byte{frameSnapshotReady})
	s.Bytes("kind of a chunk", []byte{frameSnapshotChunk})
	s.Bytes("end of a snapshot", appendSnapshotEnd(nil, 300, 1<<33))
	s.Bytes("snapshot received", []byte{frameSnapshotReceived})
	s.Check()
}

func TestAcceptedFrames(t *testing.T) {
	l := goldentest.NewList(t, "peer_frames", *update)
	l.Constants("declared kind of frame", "frameMessages")
	l.Constants("declared reason of a refusal", "Reason")
	formats := func(name string, sample []byte, decode func([]byte) error) {
		for _, format := range l.Values(name+" of format", sample, 1, decode) {
			l.Extension(format.Line, format.Input, decode)
		}
	}
	formats("handshake request", appendHandshakeRequest(nil, &goldenRequest), goldentest.ErrorOf(decodeHandshakeRequest))
	formats("handshake reply", appendHandshakeReply(nil, &goldenReply), goldentest.ErrorOf(decodeHandshakeReply))
	formats("refusal", appendRefusal(nil, &RefusedError{}), goldentest.ErrorOf(decodeRefusal))
	l.Flags("header of a snapshot with flag", appendSnapshotHeader(nil, nil, false), 1, func(b []byte) error {
		_, _, err := decodeSnapshotHeader(b)
		return err
	})
	l.Extension("end of a snapshot", appendSnapshotEnd(nil, 1, 1), func(b []byte) error {
		_, _, err := decodeSnapshotEnd(b)
		return err
	})
	l.Add("%d bytes of a handshake", handshakeBytesMax)
	l.Add("%d bytes of an address", addressBytesMax)
	l.Add("%d bytes of a refusal's text", refusalTextBytesMax)
	l.Add("%d bytes of a snapshot's chunk", SnapshotChunkBytesMax)
	l.Check()
}
