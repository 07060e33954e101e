package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement/exposure"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var pinScenarios = addScripts(map[string]scripted{
	"PinsUnderFaults":  pinScript(pinsUnderFaults),
	"PinHolds":         pinScript(pinHolds),
	"PinnedNodeLeaves": pinScript(pinnedNodeLeaves),
	"PinBinds": bindingScript(pinBinds, clusterversion.Newest, "region=eu,zone=a", "region=eu,zone=b",
		"region=eu,zone=c", "region=eu,zone=a", "region=us,zone=a", "region=asia,zone=a"),
	"PinBindsFromFinalization": bindingScript(pinBindsFromFinalization, clusterversion.V15, "region=eu", "region=eu",
		"region=eu", "region=us"),
})

func TestPinScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, pinScenarios)
}

// pinner pins prefixes in a cluster of three zones with two nodes each.
type pinner struct {
	*Script
	c *Cluster
}

func pinScript(script func(*pinner)) scripted {
	return scripted{script: func(s *Script) {
		p := &pinner{s, s.run.cluster}
		s.untilRegistered()
		p.c.setSetting(catalog.PlacementDeadAfter, "5s")
		p.await("no shard depends on a zone", func() bool { return p.c.whyExposed() == "" && p.allHaveVoters() })
		script(p)
	}, adjust: func(cfg *Config) {
		cfg.Nodes, cfg.Zones = 6, 3
		cfg.Workload.Think, cfg.Workload.BasicOpsOnly = 300*time.Millisecond, true
	}}
}

// await fails unless over holds within 30 seconds.
func (p *pinner) await(what string, over func() bool) {
	for deadline := p.run.loop.now + 30*time.Second; !over(); p.Sleep(100 * ms) {
		p.Require(p.run.loop.now < deadline, "with pins it never happens that %s: %v", what,
			p.c.placementReport().GetPins())
	}
}

// newPin returns a pin for one of the workload's keys. The first of the nodes, by index, leads. Nodes 2n and 2n+1
// share a zone.
func (p *pinner) newPin(key int, nodes ...int) *pins.Pin {
	pin := &pins.Pin{Prefix: string(p.run.workload.keys[key][1:2]), Leader: p.c.nodes[nodes[0]].ID}
	for _, i := range nodes {
		pin.Nodes = append(pin.Nodes, p.c.nodes[i].ID)
	}
	slices.Sort(pin.Nodes)
	return pin
}

// record writes a pin without the checks of the server, which placement must not depend on. It returns when some
// attempt has succeeded and all others have ended, so none of them overwrites a later pin.
func (p *pinner) record(pin *pins.Pin) {
	for recorded := false; !recorded; p.Sleep(10 * ms) {
		n, ended := p.otherNode(), false
		if at := n.node; at != nil {
			at.Catalog().ChangePins(func(set *pins.Set) (*pins.Set, error) { return set.With(pin) },
				func(_ *pins.Set, err error) { ended, recorded = true, err == nil })
			p.Until("the pin is written", func() bool { return ended || n.node != at })
		}
	}
}

// isMet looks at the shards themselves, and not at what placement reports.
func (p *pinner) isMet(pin *pins.Pin) bool {
	for _, d := range p.c.shards() {
		if !d.Span.Overlaps(pin.Span()) {
			continue
		}
		leader, _ := p.c.leaderOf(d.ID)
		elsewhere := func(r shard.Replica) bool { return r.Role != shard.Voter || !slices.Contains(pin.Nodes, r.Node) }
		if !pin.Span().Covers(d.Span) || leader == nil || leader.ID != pin.Leader ||
			slices.ContainsFunc(d.Replicas, elsewhere) {
			return false
		}
	}
	return true
}

func (p *pinner) allHaveVoters() bool {
	return !slices.ContainsFunc(p.c.shards(), func(d shard.Descriptor) bool { return len(exposure.Voters(&d)) < 3 })
}

// keepSafe checks until the end that no shard has fewer than three voters, or depends on a zone.
func (p *pinner) keepSafe() {
	p.Every(20*ms, func() {
		if why := p.c.whyExposed(); why != "" || !p.allHaveVoters() {
			p.run.checker.Fail("a pin has made a shard less safe: %s", why)
		}
	})
}

// awaitRest waits until no shard has changed for eight seconds, and the leaders of the pins have stayed.
func (p *pinner) awaitRest(met ...*pins.Pin) {
	var last string
	var since time.Duration
	p.await("placement comes to rest", func() bool {
		unmet := slices.ContainsFunc(met, func(pin *pins.Pin) bool { return !p.isMet(pin) })
		if now := fmt.Sprint(p.c.shards()); now != last || unmet {
			last, since = now, p.run.loop.now
		}
		return p.run.loop.now > since+8*time.Second
	})
}

func (p *pinner) splitWithin(pin *pins.Pin, parts int) {
	for i := 1; i < parts; i++ {
		p.Split(append(pin.Span().Start, byte(i)))
	}
}

// pinsUnderFaults changes pins, safe ones or not, while nodes crash and zones are cut off.
func pinsUnderFaults(p *pinner) {
	r, n := p.run.loop.rand, p.run.nemesis
	p.splitWithin(p.newPin(5, 0), 3)
	for range 8 {
		p.record(p.newPin(5+r.IntN(2), r.Perm(6)[:2+r.IntN(3)]...))
		switch victim := p.otherNode(); r.IntN(3) {
		case 0:
			n.failZone()
		case 1:
			n.transferLeaderOf(shard.MetaID)
			n.requestOperation()
		default:
			if victim.Up() {
				n.crash(victim)
			}
		}
		p.Sleep(p.run.loop.between(500*ms, 3*time.Second))
	}
	safe := p.newPin(5, r.IntN(2), 2+r.IntN(2), 4+r.IntN(2))
	p.record(safe)
	p.c.undrainAll()
	p.Sleep(6 * time.Second) // the last fault ends
	p.await("the pin is met", func() bool { return p.isMet(safe) })
	p.awaitRest(safe)
	p.Require(p.c.whyExposed() == "", "a pin has made a shard less safe: %s", p.c.whyExposed())
}

// pinHolds has a pin that unbalances the cluster, and one that would cost a zone. Neither balancing nor a merge undoes
// the first, and the second is followed as far as it is safe.
func pinHolds(p *pinner) {
	p.keepSafe()
	pin, unsafe := p.newPin(5, 0, 2, 4), p.newPin(9, 1, 0, 3)
	p.splitWithin(pin, 8)
	p.record(pin)
	p.record(unsafe)
	p.await("the pin is met", func() bool { return p.isMet(pin) })
	p.awaitRest(pin)
	key := pin.Span().Start
	left, right := p.c.neighboursAt(key)
	first, merge := right.ID, &catalog.Merge{Left: left.ID, Key: key, Epoch: right.Epoch}
	p.c.nodes[0].node.Catalog().BeginOperation(catalog.Operation{Shard: first, Merge: merge},
		func(catalog.Operation, error) {})
	p.Sleep(5 * time.Second)
	p.Require(p.c.shardOf(key) == first, "the boundary of a pin was merged")
}

// pinnedNodeLeaves drains the pinned leader, and lets it die. Its leaders and replicas go elsewhere, and return.
func pinnedNodeLeaves(p *pinner) {
	pin, n := p.newPin(5, 0, 2, 4), p.c.nodes[0]
	p.record(pin)
	p.await("the pin is met", func() bool { return p.isMet(pin) })
	p.keepSafe()
	key := pin.Span().Start

	p.c.nodes[1].node.Catalog().SetNodeState(n.ID, shard.Draining, 0, func(router.NodeRecord, error) {})
	p.await("a drained node leads nothing", func() bool {
		leader, _ := p.c.leaderOf(p.c.shardOf(key))
		return leader != nil && leader != n
	})
	n.Crash(false, 0)
	p.await("a dead node is replaced", func() bool {
		_, there := p.c.descriptorOf(key).ReplicaOn(n.ID)
		return !there
	})
	p.await("the obstacle is reported", func() bool {
		reported := p.c.placementReport().GetPins()
		return len(reported) == 1 && reported[0].Obstacle != ""
	})
	n.Start()
	p.await("the replica and the leader return", func() bool { return p.isMet(pin) })
	p.awaitRest(pin)
}
