package sim

import "time"

// countsUnderLoad counts all the time, while shards split, transactions end late, and builds of the index are slow. One node
// after the other is cut off until it needs snapshots.
func countsUnderLoad(s *Scenario) {
	const away = time.Second
	c, w := s.run.cluster, s.run.workload
	slowFrames(s)
	s.Every(10*time.Millisecond, func() {
		if rev := w.observed.randomRevision(); rev != 0 {
			w.clients[0].countAtRevision(rev, c.loop.rand.IntN(4) > 0, time.Second, func() {})
		}
	})
	s.Every(100*time.Millisecond, func() {
		for _, n := range c.nodes {
			n.env.Slow("replica/key counts", 40*time.Millisecond)
		}
	})
	s.Every(700*time.Millisecond, func() { s.run.nemesis.splitShard() })
	s.Every(away+away/2, func() { s.isolate(s.otherNode(), away) })
}
