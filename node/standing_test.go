package node

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// TestStanding follows the health of node 1 while its record changes and while the meta shard has
// no leader.
func TestStanding(t *testing.T) {
	env := routertest.NewEnv(1)
	cluster := routertest.NewCluster(1, 3, 1)
	log := slog.New(slog.DiscardHandler)
	n := &Node{log: log, started: env.Now()}
	n.cfg.Env, n.cfg.Identity = env, storage.Identity{Node: 1}
	n.router = router.New(router.Config{Env: env, Dialer: routertest.NewNetwork(env, cluster), Endpoints: []string{cluster.AddressOf(1)}, Logger: log})
	defer n.router.Close()
	n.standing.init(n)

	var record []byte // of node 1
	reads := 0
	cluster.Answer = func(_ shard.NodeID, _ *shard.Request, c *shard.Command) (shard.Response, bool) {
		if c.Kind != shard.KindGet {
			return shard.Response{}, false
		}
		reads++
		return shard.Response{Result: shard.Result{Found: record != nil, Value: record}}, true
	}
	check := func(want string) {
		t.Helper()
		answered := false
		n.RefreshStanding(func() { answered = true })
		env.Run(standingTimeout+time.Second, func() bool { return answered })
		err := n.CheckStanding()
		if !answered || (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("answered %v, %v; want %q", answered, err, want)
		}
	}
	setState := func(s shard.NodeState) {
		record = router.AppendNodeRecord(nil, &router.NodeRecord{ID: 1, Address: "a:1", State: s})
		env.Advance(standingFresh)
	}
	if err := n.CheckStanding(); err == nil || !strings.Contains(err.Error(), "has not answered since") {
		t.Errorf("before the first answer: %v", err)
	}
	check("not registered")
	setState(shard.Serving)
	check("")
	setState(shard.Draining)
	check("draining")
	setState(shard.Decommissioning)
	check("decommissioning")
	setState(shard.Serving)
	check("")

	// However many ask at the same time, the meta shard is read once.
	env.Advance(standingFresh)
	reads = 0
	for range 100 {
		n.RefreshStanding(func() {})
	}
	env.Advance(standingFresh / 2)
	n.RefreshStanding(func() {})
	if reads != 1 {
		t.Errorf("%d reads", reads)
	}

	// An election is no reason to send clients elsewhere. A lost majority is.
	cluster.Change(func() { cluster.Shards()[0].Leader = 0; cluster.Answer = nil })
	n.RefreshStanding(func() {})
	env.Advance(4 * time.Second)
	if err := n.CheckStanding(); err != nil {
		t.Errorf("during an election: %v", err)
	}
	check("cut off")
	cluster.Change(func() { cluster.Shards()[0].Lead(1) })
	check("not registered") // the cluster has no record of the node without Answer
}
