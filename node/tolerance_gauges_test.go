package node

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/node/internal/storetest"
	"github.com/kiloraft/kiloraft/node/peers"
	"github.com/kiloraft/kiloraft/placement/exposure"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func TestToleranceGauges(t *testing.T) {
	var nodes []exposure.Node
	for i, locality := range []shard.Locality{"r=1,z=a", "r=1,z=b", "r=2,z=c", "r=1,z=a"} {
		nodes = append(nodes, exposure.Node{ID: shard.NodeID(i + 1), Locality: locality, Usable: true})
	}
	for _, c := range []struct {
		voters []shard.NodeID
		live   int
		want   [4]float64
	}{
		{[]shard.NodeID{1, 2, 3}, 3, [4]float64{1, 0, 1, 0}},
		{[]shard.NodeID{1, 2, 3}, 2, [4]float64{0, 1, 1, 0}},
		{[]shard.NodeID{1, 4, 3}, 3, [4]float64{1, 1, 1, 1}},
	} {
		var d shard.Descriptor
		for _, id := range c.voters {
			d.Replicas = append(d.Replicas, shard.Replica{Node: id, Role: shard.Voter})
		}
		counts := tolerance{tiers: exposure.NewTiers(nodes), factor: 3, nodes: 1}
		counts.add(&d, c.voters[:c.live])
		for i, g := range counts.gauges() {
			if g.Value != c.want[i] {
				t.Errorf("%+v: %s is %v", c, g.Name, g.Value)
			}
		}
	}
}

func TestAnAcceptedToleranceRaisesNoAlert(t *testing.T) {
	var nodes []exposure.Node
	for i, locality := range []shard.Locality{"r=eu", "r=eu", "r=eu", "r=us", "r=asia"} {
		nodes = append(nodes, exposure.Node{ID: shard.NodeID(i + 1), Locality: locality, Usable: true})
	}
	for accepts, want := range map[bool]int{false: 1, true: 0} {
		pin := &pins.Pin{Prefix: "eu/", Locality: "r=eu", AcceptLowerTolerance: accepts}
		d := shard.Descriptor{Span: pin.Span()}
		for _, n := range nodes[:3] {
			d.Replicas = append(d.Replicas, shard.Replica{Node: n.ID, Role: shard.Voter})
		}
		counts := tolerance{tiers: exposure.NewTiers(nodes), factor: 3}
		counts.pins, _ = pins.NewSet(pin)
		if counts.add(&d, exposure.Voters(&d)); counts.avoidable != want || counts.needRegion != 1 {
			t.Errorf("%s: %d shards are badly spread, %d need a region",
				pin.Command(), counts.avoidable, counts.needRegion)
		}
	}
}

func TestToleranceWithoutALeader(t *testing.T) {
	engine, _ := storetest.Open(t)
	book := openBook(t, engine)
	var d shard.Descriptor
	for id := range shard.NodeID(4) {
		if _, err := book.Learn(map[shard.NodeID]storage.NodeAddress{id + 1: {Address: "a:1"}}); err != nil {
			t.Fatal(err)
		}
		d.Replicas = append(d.Replicas, shard.Replica{Node: id + 1, Role: shard.Voter})
	}
	d.Replicas = d.Replicas[:3]
	removed := raftgroup.Status{Err: raftgroup.ErrRemoved}
	for name, c := range map[string]struct {
		self        shard.NodeID
		status      raftgroup.Status
		unreachable []shard.NodeID
		want        [4]int // nodes that may fail; shards that need a zone, need a region, are under-replicated
	}{
		"an ordinary election": {1, raftgroup.Status{}, nil, [4]int{1, 0, 0, 0}},
		"an unrelated failure": {1, raftgroup.Status{}, []shard.NodeID{4}, [4]int{1, 0, 0, 0}},
		"the leader reports":   {1, raftgroup.Status{LeaderNode: 2}, []shard.NodeID{3}, [4]int{1, 0, 0, 0}},
		"a removed replica":    {1, removed, []shard.NodeID{3}, [4]int{1, 0, 0, 0}},
		"a stopped replica":    {1, raftgroup.Status{LeaderNode: 2, Err: errors.New("corrupt")}, nil, [4]int{}},
		"no quorum":            {3, raftgroup.Status{}, []shard.NodeID{1, 2}, [4]int{0, 1, 1, 1}},
		"the first survivor":   {2, raftgroup.Status{}, []shard.NodeID{1}, [4]int{0, 1, 1, 1}},
		"the second survivor":  {3, raftgroup.Status{}, []shard.NodeID{1}, [4]int{}},
		"no replica survives":  {4, removed, []shard.NodeID{1, 2, 3}, [4]int{}},
	} {
		env := routertest.NewEnv(1)
		n := &Node{cfg: Config{Env: env, Locality: "r=1,z=a"}, addresses: book,
			prober: newIdleProber(func([]byte) {}), paths: peers.NewPaths(links.Config{})}
		n.cfg.Identity.Node = c.self
		n.prober.Probe(c.unreachable)
		env.Advance(time.Hour)
		counts := n.newTolerance(3)
		counts.addReplica(&d, &c.status)
		if got := [4]int{counts.nodes, counts.needZone, counts.needRegion, counts.underReplicated}; got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
