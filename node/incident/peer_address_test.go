package incident

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestPeersGetTheirAddresses(t *testing.T) {
	var out strings.Builder
	known := map[shard.NodeID]string{1: "n1:7400"}
	log := WithPeerAddresses(slog.New(slog.NewTextHandler(&out, nil)), func(id shard.NodeID) string { return known[id] })
	for want, peer := range map[string]any{"peer=1 address=n1:7400\n": uint64(1), "peer=2\n": uint64(2), "peer=n3\n": "n3"} {
		out.Reset()
		if log.With("shard", 7).Warn("lost", "peer", peer); !strings.HasSuffix(out.String(), "shard=7 "+want) {
			t.Errorf("got %q, want %q", &out, want)
		}
	}
}
