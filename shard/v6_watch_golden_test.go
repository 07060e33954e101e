package shard

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfBatchedWatch(t *testing.T) {
	c := Command{Kind: KindWatch, Watch: WatchBatched, Start: []byte("\x02a"), End: []byte("\x02b")}
	if got := c.ClusterVersion(); got != clusterversion.V6 {
		t.Errorf("it needs cluster version %d", got)
	}
	s := goldentest.NewSamples(t, "v6_watch_batched", *update)
	s.Bytes("subscription", AppendCommand(nil, &c))
	s.Check()
}
