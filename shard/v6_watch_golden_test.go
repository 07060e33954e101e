package shard

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfBatchedWatch(t *testing.T) {
	c := Command{Kind: KindWatch, Watch: WatchBatched, Start: []byte("\x02a"), End: []byte("\x02b")}
	s := goldentest.NewSamples(t, "v6_watch_batched", *update)
	s.Bytes("subscription", AppendCommand(nil, &c))
	s.Check()
}
