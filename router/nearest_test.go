package router_test

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestReadsThatPreferTheLeader(t *testing.T) {
	const ms, leader, follower = time.Millisecond, 0, 1
	for _, x := range []struct {
		name string
		// The distances of the leader and the two followers, at first and after the handshakes.
		first, later [3]time.Duration
		lags         bool
		server       int
	}{
		{name: "one zone", server: leader},
		{"a near follower", [3]time.Duration{2 * ms, 0, 2 * ms}, [3]time.Duration{2 * ms, 0, 2 * ms}, false, follower},
		{"its slow handshake", [3]time.Duration{2 * ms, 4 * ms, 2 * ms}, [3]time.Duration{2 * ms, 0, 2 * ms}, false, follower},
		{"it lags", [3]time.Duration{2 * ms, 0, 2 * ms}, [3]time.Duration{2 * ms, 0, 2 * ms}, true, leader},
		{"a little nearer", [3]time.Duration{9 * ms, 7 * ms, 9 * ms}, [3]time.Duration{9 * ms, 7 * ms, 9 * ms}, false, leader},
		{"a slow handshake of the leader", [3]time.Duration{4 * ms, 0, 0}, [3]time.Duration{}, false, leader},
	} {
		t.Run(x.name, func(t *testing.T) {
			w := newHarness(t, routertest.NewCluster(1, 3, 1))
			w.shardOf("k").Lead(w.shardOf("k").Descriptor.Replicas[leader].ID)
			nodeOf := func(i int) shard.NodeID { return w.shardOf("k").Descriptor.Replicas[i].Node }
			place := func(distances [3]time.Duration) {
				w.net.Distance = map[string]time.Duration{}
				for i, d := range distances {
					w.net.Distance[w.cluster.AddressOf(nodeOf(i))] = d
				}
			}
			place(x.first)
			read := get("k")
			read.Revision, read.AnyReplica, read.Stale = w.do(put("k", "v"), 0).ok().Revision, true, true
			w.do(read, 0).ok() // connects to all
			w.env.Advance(time.Second)
			place(x.later)
			w.do(put("k", "v"), 0).ok()
			w.cluster.Lagging = map[shard.NodeID]bool{nodeOf(follower): x.lags}
			var last shard.NodeID
			w.cluster.Answer = func(n shard.NodeID, _ *shard.Request, _ *shard.Command) (shard.Response, bool) {
				last = n
				return shard.Response{}, false
			}
			for i := range 20 {
				w.doWith(read, router.Options{PreferLeader: true}).ok()
				if i >= 10 && last != nodeOf(x.server) {
					t.Fatalf("node %d has served read %d, want node %d", last, i, nodeOf(x.server))
				}
			}
		})
	}
}
