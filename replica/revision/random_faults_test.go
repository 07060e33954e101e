package revision

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// Three nodes allocate at once. Datagrams are delayed, doubled and lost, leaders are
// elected, and deposed without knowing it, and requests time out. No revision is used twice,
// and each call gets larger revisions than all that were in use before it.
func TestClientsAllocateInRealTimeOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(t)
		for range rapid.IntRange(1, 120).Draw(t, "steps") {
			c.step()
		}
	})
}

// cluster is the three nodes of that test.
type cluster struct {
	t         *rapid.T
	group     *metaGroup
	nodes     []*clusterNode
	datagrams []func() // under way
	newest    shard.Revision
	taken     map[shard.Revision]bool
}

type clusterNode struct {
	harness
	c      *cluster
	id     shard.NodeID
	meta   *fakeMeta
	client *Client
}

func newCluster(t *rapid.T) *cluster {
	c := &cluster{t: t, group: &metaGroup{}, taken: make(map[shard.Revision]bool)}
	for id := range shard.NodeID(3) {
		n := &clusterNode{c: c, id: id + 1, meta: &fakeMeta{group: c.group, id: shard.ReplicaID(id + 1)}}
		n.client = n.harness.client(n.meta.oracleAdvancingBy(rapid.SampledFrom([]uint64{0, 7}).Draw(t, "advance by")), n)
		n.client.cfg.KV = n
		c.nodes = append(c.nodes, n)
	}
	c.elect(c.nodes[0], c.nodes[1])
	c.allocate(c.nodes[0])
	c.nodes[0].meta.runAll()
	return c
}

func (n *clusterNode) SendDatagram(target shard.NodeID, datagram []byte) bool {
	n.c.datagrams = append(n.c.datagrams, func() { n.c.nodes[target-1].client.ReceiveDatagram(n.id, datagram) })
	return true
}

// Do reaches any node; it answers if it leads, or does not know that it was deposed.
func (n *clusterNode) Do(cmd shard.Command, _ time.Duration, done func(shard.Result, error)) func() {
	leader := n.c.nodes[rapid.IntRange(0, 2).Draw(n.c.t, "asked")]
	leader.client.cfg.Oracle.allocate(int(cmd.Limit), rollcall.Need{}, 0, func(first shard.Revision, err error) {
		done(shard.Result{Revision: first + shard.Revision(cmd.Limit) - 1, Count: cmd.Limit}, err)
	})
	return func() {}
}

// elect makes n the leader. One other node learns of it at once.
func (c *cluster) elect(n, voter *clusterNode) {
	c.group.elect(n.meta)
	if n != voter {
		voter.meta.believes = raftgroup.Leadership{Term: c.group.term, Node: n.id}
	}
}

func (c *cluster) allocate(n *clusterNode) {
	count, before := rapid.SampledFrom([]int{0, 1, 5, 100}).Draw(c.t, "n"), c.newest
	use := func(first shard.Revision, err error) {
		if err != nil {
			return
		}
		if first <= before {
			c.t.Fatalf("node %d uses %d, allocated after %d was in use", n.id, first, before)
		}
		for r := first; r < first+shard.Revision(count); r++ {
			if c.taken[r] {
				c.t.Fatalf("node %d uses %d again", n.id, r)
			}
			c.taken[r] = true
		}
		c.newest = max(c.newest, first+shard.Revision(count)-1)
	}
	if count == 0 {
		n.client.Newest(func(newest shard.Revision, err error) { use(newest+1, err) })
		return
	}
	n.client.Allocate(count, use)
}

func (c *cluster) step() {
	t := c.t
	n := c.nodes[rapid.IntRange(0, 2).Draw(t, "node")]
	switch rapid.SampledFrom([]string{"allocate", "allocate", "allocate and run all", "datagram", "datagram", "datagram", "confirm", "advance", "run all", "elect", "learn", "time"}).Draw(t, "step") {
	case "allocate":
		c.allocate(n)
	case "allocate and run all":
		c.allocate(n)
		n.meta.runAll()
	case "run all":
		n.meta.runAll()
	case "datagram":
		if len(c.datagrams) == 0 {
			return
		}
		i := rapid.IntRange(0, len(c.datagrams)-1).Draw(t, "which")
		deliver := c.datagrams[i]
		switch rapid.IntRange(0, 9).Draw(t, "fate") {
		case 0: // doubled
			deliver()
			return
		case 1: // lost
			deliver = func() {}
		}
		c.datagrams = append(c.datagrams[:i], c.datagrams[i+1:]...)
		deliver()
	case "confirm":
		if len(n.meta.confirms) > 0 {
			n.meta.confirm()
		}
	case "advance":
		if len(n.meta.advances) > 0 {
			n.meta.advance()
		}
	case "elect":
		c.elect(n, c.nodes[(int(n.id)+rapid.IntRange(0, 1).Draw(t, "its voter"))%3])
	case "learn": // the current term and its leader
		if c.group.leader != n.meta {
			n.meta.believes = raftgroup.Leadership{Term: c.group.term, Node: shard.NodeID(c.group.leader.id)}
		}
	case "time":
		if len(n.timers) > 0 {
			if due := n.timers[len(n.timers)-1]; due.Stop() {
				due.step()
			}
		}
	}
}
