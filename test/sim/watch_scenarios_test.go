package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// denseWatches watches all keys while nearly every revision is an event, so that frontiers rise without questions. Some watches
// have so little buffer that their subscriptions leave their bundles all the time.
func denseWatches(s *Scenario) {
	slowFrames(s)
	w := s.run.workload
	for i, bufferBytes := range []int{0, 0, 1, 2000} {
		x := w.clients[i%len(w.clients)].watch(router.WatchOptions{Span: shard.UserSpan(), Flags: shard.WatchPrevious, BufferBytes: bufferBytes}, func() {})
		if i > 0 {
			x.scheduleProgress()
		}
	}
}

// unsupportedLeaderCloses cuts a watched leader off from its followers. It still reaches the meta shard's leader. Its successor
// writes, and the watch asks for progress up to that write. That is repeated until the old leader has not stepped down by then.
func unsupportedLeaderCloses(s *Script) {
	const id, away = shard.MetaID + 1, 5 * time.Second
	c, w, raw := s.run.cluster, s.run.workload, NewRawClient(s.run.workload, 0)
	c.setSetting(catalog.PlacementRebalance, "false")
	if s.run.cfg.Seed%2 == 1 {
		s.trustClocks()
	}
	meta, key := c.nodes[0], w.keys[0] // the first node has no replica of the shard
	x := w.clients[0].watch(router.WatchOptions{Span: shard.Span{Start: key, End: w.keys[1]}}, func() {})
	for asked := false; !asked; {
		s.Sleep(2 * time.Second)
		old := s.Leader(id)
		if s.TransferLeader(shard.MetaID, meta); old == nil || s.Leader(shard.MetaID) != meta {
			continue
		}
		for _, n := range c.nodes[1:] {
			if n != old {
				s.Partition(n.Name, old.Name, away)
			}
		}
		successors := func() []*Node {
			return slices.DeleteFunc(raw.believedLeaders(key), func(n *Node) bool { return n == old })
		}
		s.When(func() bool { return len(successors()) > 0 }, func() {
			o := raw.putAt(successors()[0], key)
			s.When(func() bool { return o.Outcome != pending }, func() {
				if o.Outcome == done && slices.Contains(raw.believedLeaders(key), old) && x.closed < o.Revision {
					asked = true
					x.requestProgress(o.Revision)
				}
			})
		})
		s.Sleep(away)
	}
}

// bundlesThroughUpgrade watches all keys through an upgrade and a split. Nodes answer for their subscriptions together.
func bundlesThroughUpgrade(u upgrade) {
	u.run.workload.clients[0].watch(router.WatchOptions{Span: shard.UserSpan()}, func() {}).scheduleProgress()
	u.roll(newBinary, u.nodes...)
	u.finalize()
	u.Sleep(time.Second)
	u.run.nemesis.splitShard()
	u.leadAll(u.nodes[0])
	before := u.net.bundleAnswers
	u.Until("nodes answer for bundles", func() bool { return u.net.bundleAnswers >= before+10 })
}
