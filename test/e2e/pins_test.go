package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// pinStatus is the JSON output of `placement pin` and `placement pins`.
type pinStatus struct {
	Met      bool
	Shards   int
	Obstacle string
}

// TestAPinOutlastsTheLossOfItsNode splits and pins a prefix, kills and replaces a pinned node, and unpins the prefix.
// No request fails meanwhile.
func TestAPinOutlastsTheLossOfItsNode(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 6, 1)
	c.mustRun(nil, "settings", "set", "placement.dead_after", "5s")
	w := c.startWorkload(1)
	w.wg.Go(func() {
		for n := 0; !w.stop.Load(); n++ {
			w.put(fmt.Sprintf("hot/%02d", n%100), fmt.Sprint(n))
			w.get(fmt.Sprintf("hot/%02d", (n+50)%100))
		}
	})
	pinned := func() (shards []localcluster.Shard) {
		other := func(s localcluster.Shard) bool { return !strings.HasPrefix(s.Start, "hot/") }
		return slices.DeleteFunc(c.shardList(), other)
	}
	pin := func(last uint64) {
		t.Helper()
		var status pinStatus
		c.waitFor(time.Minute, "a pin that is met", func() bool { // a busy machine can make the leader slow for a while
			c.mustRun(&status, "placement", "pin", "--prefix", "hot/", "--nodes", fmt.Sprint("4,5,", last),
				"--leader", fmt.Sprint(last), "--timeout", "2m")
			return status.Met
		})
		for _, s := range pinned() {
			if status.Shards != 3 || !slices.Equal(slices.Sorted(slices.Values(s.Nodes())), []uint64{4, 5, last}) {
				t.Fatalf("%+v, and a shard is %+v", status, s)
			}
		}
	}
	expect := func(says string, args ...string) {
		t.Helper()
		if o := c.run(args...); !strings.Contains(o.Stdout+o.Stderr, says) {
			t.Errorf("%v: %+v; want %q", args, o, says)
		}
	}

	c.waitFor(time.Minute, "keys to divide", func() bool { return c.run("kv", "get", "hot/99").Code == 0 })
	c.mustRun(nil, "shard", "split", "--prefix", "hot/", "--into", "3")
	expectFailure(t, c.run("placement", "pin", "--prefix", "hot/", "--nodes", "4,5"), 1, "only 2 nodes")
	expect(`split at "cold/"`, "placement", "pin", "--prefix", "cold/", "--nodes", "4,5,6", "--dry-run")
	expect("[]", "placement", "pins", "-o", "json")
	pin(6)
	pin(6)
	expectFailure(t, c.run("node", "decommission", "6"), 1, `prefix "hot/" is pinned`)
	expectFailure(t, c.run("shard", "merge", "--at", "hot0"), 1, "placement unpin --prefix hot/")
	expect("`kiloraft placement pin --prefix hot/ --nodes 4,5,6 --leader 4`",
		"shard", "transfer-leader", "--key", "hot/", "--to", "4")

	lost := c.Nodes[slices.IndexFunc(c.Nodes, func(p *process) bool { return c.nodeID(p) == 6 })]
	lost.Kill()
	c.addNode("--insecure").start()
	c.Nodes = slices.DeleteFunc(c.Nodes, func(p *process) bool { return p == lost })
	c.waitFor(time.Minute, "repairs on other nodes", func() bool {
		broken := func(s localcluster.Shard) bool { return s.HasReplicaOn(6) || lacksThreeVoters(s) }
		return len(c.nodeList()) == 7 && !slices.ContainsFunc(pinned(), broken)
	})
	expect(`the pin of prefix "hot/" is not met by 3 of 3 shards: node 6 is dead`, "placement", "explain")
	expect(`prefix "hot/": its pin`, "doctor")
	pin(7)
	c.mustRun(nil, "node", "decommission", "6", "--timeout", "1m")

	expect("removed the pin", "placement", "unpin", "--prefix", "hot/")
	c.mustRun(nil, "placement", "unpin", "--prefix", "hot/")
	expect("[]", "placement", "pins", "-o", "json")
	w.finish(t)
}

// TestAPinHoldsItsRegion runs the example of --help in a cluster with three regions, and tries to get a replica out.
func TestAPinHoldsItsRegion(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := newCluster(t)
	regions := []string{"eu", "eu", "eu", "us", "asia"}
	c.startNodes(len(regions), 1, func(node int) []string {
		return []string{"--insecure", "--locality", "region=" + regions[node-1]}
	})
	expectFailure(t, c.run("placement", "pin", "--prefix", "eu/", "--locality", "region=eu"), 1,
		"--accept-lower-tolerance")
	example := regexp.MustCompile(`kiloraft (placement pin --prefix eu/.*)`).
		FindStringSubmatch(c.run("placement", "pin", "--help").Stdout)
	var status pinStatus
	c.waitFor(time.Minute, "a pin that is met", func() bool {
		c.mustRun(&status, append(strings.Fields(example[1]), "--timeout", "2m")...)
		return status.Met
	})
	if o := c.run("status"); !strings.Contains(o.Stdout, `pinned    prefix "eu/" tolerates`) {
		t.Errorf("%+v", o)
	}
	if o := c.run("doctor"); strings.Contains(o.Stdout, "losing region=eu") {
		t.Errorf("%+v", o)
	}

	shards := c.shardList()
	pinned := shards[slices.IndexFunc(shards, func(s localcluster.Shard) bool { return s.Start == "eu/" })]
	inside, outside := fmt.Sprint(c.nodeID(c.Nodes[2])), fmt.Sprint(c.nodeID(c.Nodes[3]))
	const bound = `prefix "eu/" is pinned to locality region=eu`
	expectFailure(t, c.run("shard", "move", fmt.Sprint(pinned.ID), "--from", inside, "--to", outside), 1, bound)
	expectFailure(t, c.run("node", "decommission", inside), 1, bound)

	c.Nodes[2].Kill()
	c.waitFor(time.Minute, "a status and a metric that show the pin", func() bool {
		var unmet float64
		for _, p := range slices.Delete(slices.Clone(c.Nodes), 2, 3) {
			unmet += p.metric("kiloraft_pins_unmet")
		}
		return unmet == 1 && strings.Contains(c.run("status").Stdout, `the pin of prefix "eu/" is not met`)
	})
}
