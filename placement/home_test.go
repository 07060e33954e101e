package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/shard"
)

// homeTest has nodes on a line. The round trip between two is the difference of their positions.
type homeTest struct {
	t         *testing.T
	topology  Topology
	positions []int // in milliseconds, by index of node
	policy    meta.LeaderPolicy
	chooser   HomeChooser
	home      meta.Home
	now       time.Duration
}

// newHomeTest returns live nodes. Node 1 leads the meta shard, and each node's region is its position.
func newHomeTest(t *testing.T, policy meta.LeaderPolicy, positions ...int) *homeTest {
	h := &homeTest{t: t, policy: policy}
	h.topology = Topology{Oracle: 1, RoundTrip: func(a, b shard.NodeID) time.Duration {
		apart := h.positions[a-1] - h.positions[b-1]
		return time.Duration(max(apart, -apart))*time.Millisecond + time.Microsecond
	}}
	for _, position := range positions {
		h.join(position)
	}
	return h
}

func (h *homeTest) join(position int) {
	h.positions = append(h.positions, position)
	locality := shard.Locality(fmt.Sprintf("cloud=a,region=%d", position))
	h.topology.Nodes = append(h.topology.Nodes, Node{ID: shard.NodeID(len(h.positions)), Live: true, Locality: locality})
}

func (h *homeTest) node(id int) *Node { return &h.topology.Nodes[id-1] }

// stays checks that each choice for some time is the same.
func (h *homeTest) stays(d time.Duration, want string) {
	h.t.Helper()
	for end := h.now + d; h.now < end; h.now += time.Second {
		h.home = h.chooser.Choose(h.home, h.policy, &h.topology, h.now)
		if got := fmt.Sprint(h.home.Nodes); got != want {
			h.t.Fatalf("the home is %s at %v, want %s", got, h.now, want)
		}
	}
}

func TestFirstHome(t *testing.T) {
	for _, c := range []struct {
		policy    meta.LeaderPolicy
		positions []int
		want      string
	}{
		{meta.LeadersAuto, []int{0, 2, 4, 7}, "[]"},
		{meta.LeadersAuto, []int{0, 80, 160}, "[1]"},
		{meta.LeadersAuto, []int{0, 80, 140}, "[1]"},
		{meta.LeadersAuto, []int{0, 80, 100}, "[2]"},
		{meta.LeadersAuto, []int{0, 80, 81}, "[2 3]"},
		{meta.LeadersAuto, []int{0, 1, 80, 81, 100}, "[3 4]"},
		{meta.LeadersAny, []int{0, 80, 100}, "[]"},
		{"region=7 region=100 region=0", []int{0, 80, 100}, "[3]"},
		{"cloud=a,region=2", []int{0, 2, 2}, "[2 3]"},
		{"region=7", []int{0, 80, 100}, "[2]"},
	} {
		t.Run(fmt.Sprint(c.policy, c.positions), func(t *testing.T) {
			newHomeTest(t, c.policy, c.positions...).stays(2*homeNearerTime, c.want)
		})
	}
}

func TestHomeIgnoresElectionsAndShortSilence(t *testing.T) {
	h := newHomeTest(t, meta.LeadersAuto, 0, 80, 160)
	for range 3 {
		h.stays(time.Minute, "[1]")
		h.topology.Oracle, h.node(1).Live = 2, false
		h.stays(homeVacantTime, "[1]")
		h.node(1).Live = true
	}
}

func TestHomeIsReplacedIfNoNodeMayLead(t *testing.T) {
	for _, fail := range []func(*Node){
		func(n *Node) { n.Live = false },
		func(n *Node) { n.Slow = time.Second },
		func(n *Node) { n.State = shard.Draining },
	} {
		h := newHomeTest(t, meta.LeadersAuto, 0, 80, 160)
		h.stays(time.Second, "[1]")
		well := *h.node(1)
		fail(h.node(1))
		h.stays(homeVacantTime, "[1]")
		h.stays(time.Second, "[2]")
		*h.node(1) = well
		h.stays(2*homeNearerTime, "[2]")
	}
}

func TestHomeMovesToASiteThatStaysNearer(t *testing.T) {
	h := newHomeTest(t, meta.LeadersAuto, 0, 80, 160)
	for _, position := range []int{160, 100, 160, 100} {
		h.positions[2] = position
		h.stays(homeNearerTime, "[1]")
	}
	h.stays(time.Minute, "[2]")
}

func TestANodeThatReturnsCountsAfterAMinute(t *testing.T) {
	h := newHomeTest(t, "region=0 region=160", 0, 80, 160)
	h.node(1).Live = false
	for range 3 {
		h.stays(time.Second, "[3]")
		h.node(1).Live = true
		h.stays(homeReturnTime, "[3]")
		h.node(1).Live = false
	}
	h.node(1).Live = true
	h.stays(time.Second, "[1]")
	h.policy = "region=80"
	h.stays(time.Second, "[2]")
	h.policy = meta.LeadersAny
	h.stays(time.Second, "[]")
}

func TestBusyNodesSeemNoFarther(t *testing.T) {
	h := newHomeTest(t, meta.LeadersAuto, 0, 10, 20)
	h.node(2).Processors = Processors{Count: 2, Used: 2}
	h.stays(2*homeNearerTime, "[]")

	h = newHomeTest(t, meta.LeadersAuto, 0, 1, 80)
	h.stays(time.Second, "[1 2]")
	h.positions[1], h.node(2).Processors = 10, Processors{Count: 2, Used: 2}
	h.stays(2*homeNearerTime, "[1 2]")
	h.join(0)
	h.stays(time.Second, "[1 2 4]")
	h.node(2).Processors, h.node(1).Live = Processors{}, false
	h.positions = []int{0, 0, 80, 40}
	h.stays(time.Second, "[1 2]")
}
