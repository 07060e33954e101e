package api

import (
	"bytes"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var sampleRelayTarget = RelayTarget{Cluster: shard.ClusterID{1, 2, 15: 16}, Node: 300}

func TestFormatOfRelays(t *testing.T) {
	s := goldentest.NewSamples(t, "v3_relay", *update)
	s.Text("method", "%s", RelayMethod)
	s.Text("metadata with the target", "%s", relayTargetKey)
	s.Bytes("target", appendRelayTarget(nil, sampleRelayTarget))
	s.Bytes("kinds: data, connected, progress, leaving", []byte{RelayData, RelayConnected, RelayProgress, RelayLeaving})
	s.Text("bytes of a frame", "%d", RelayFrameBytesMax)
	s.Check()
}

func FuzzDecodeRelayTarget(f *testing.F) {
	f.Add(appendRelayTarget(nil, sampleRelayTarget))
	f.Add([]byte("127.0.0.1:7400"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if target, err := decodeRelayTarget(b); err == nil && !bytes.Equal(appendRelayTarget(nil, target), b) {
			t.Errorf("%x is decoded as %+v", b, target)
		}
	})
}
