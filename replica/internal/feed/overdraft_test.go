package feed

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestAModestStreamSubscribesHoweverManyLeak(t *testing.T) {
	h := newHarness(t, 0)
	h.hub.cfg.SubscriptionBytes = 1 << 20
	c := &shard.Command{Kind: shard.KindWatch, Start: key(0), End: key(1)}
	// open returns a stream with at most so many subscriptions. Its oldest one must last.
	open := func(most uint64) *Stream {
		st := h.hub.NewStream()
		t.Cleanup(st.Close)
		reply := func(res shard.Response) {
			if res.Err != nil && (res.Err != shard.ErrBusy || res.ID == 1) {
				t.Errorf("subscription %d ends with %v", res.ID, res.Err)
			}
		}
		for id := uint64(1); id <= most && st.Subscribe(id, c, 0, h, reply) == nil; id++ {
			h.run()
		}
		return st
	}
	old := open(10)
	for leaks := range 100 {
		open(2000)
		newcomer := open(2)
		if len(newcomer.subscriptions) != 2 || len(old.subscriptions) != 10 || h.hub.subscriptionBytes > 9<<17 {
			t.Fatalf("after %d leaks a newcomer has %d subscriptions, an old stream %d, and the hub %d bytes",
				leaks, len(newcomer.subscriptions), len(old.subscriptions), h.hub.subscriptionBytes)
		}
		newcomer.Close()
		h.run()
	}
}
