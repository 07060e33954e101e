package router_test

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// The router knows only the left shard of a split. When it asks the directory for the right one, the two have merged.
func TestLocateAcrossAMerge(t *testing.T) {
	w := newWarmHarness(t, 1)
	border := shard.UserKey([]byte("m"))
	w.cluster.Split(border)
	w.do(put("a", "v"), 0).ok()
	w.cluster.Change(func() {
		left := &w.cluster.Shards()[1].Descriptor
		left.Span, left.Epoch.Version = shard.UserSpan(), left.Epoch.Version+1
	})
	w.cluster.Publish()
	w.cluster.Change(func() { w.cluster.Apply(&shard.Command{Kind: shard.KindDelete, Key: router.DirectoryKey(border)}) })

	var spans []shard.Span
	w.router.Locate([]shard.KeyRange{shard.KeyRange(shard.UserSpan())}, time.Second, func(found []shard.Span, err error) {
		if spans = found; err != nil {
			t.Error(err)
		}
	})
	w.env.Advance(time.Second)
	if len(spans) != 2 || spans[0].Overlaps(spans[1]) || !spans[1].Contains(border) {
		t.Errorf("located %q", spans)
	}
}
