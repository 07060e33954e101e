package api

import (
	"flag"
	"testing"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func TestFormatOfStreams(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_streams", *update)
	s.Text("protocol of raft messages", "%s", PeerProtocol)
	s.Text("method of client streams", "%s", OperationsStreamMethod)
	s.Text("method of snapshots", "%s", PeerSnapshotMethod)
	s.Text("content subtype of both", "%s", rawCodec{}.Name())
	s.Text("bytes of a frame between nodes", "%d", PeerFrameBytesMax)
	s.Bytes("frame with its length", SealFrame(append(make([]byte, FrameHeaderBytes), "frame"...)))

	st := status.Convert(Status(&shard.DiskFullError{Node: 300})).Proto()
	st.Message = "" // its words may change
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(st)
	if err != nil {
		t.Fatal(err)
	}
	s.Bytes("status with an error in its details", b)
	s.Check()
}
