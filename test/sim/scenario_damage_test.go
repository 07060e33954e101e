package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var damageScenarios = addScripts(map[string]scripted{
	"DamagedFollower":       {script: rebuilds(tenantKey(1), 1), adjust: withDamage(3)},
	"DamagedLeader":         {script: rebuilds(tenantKey(1), 0), adjust: withDamage(3)},
	"DamagedBesideSpare":    {script: rebuilds(tenantKey(1), 0), adjust: withDamage(4)},
	"DamagedMetaLeader":     {script: rebuilds(strayRecord, 0), adjust: withDamage(3)},
	"DamagedMetaTwoOfFive":  {script: rebuilds(strayRecord, 0, 1), adjust: withDamage(5)},
	"DamageStaysWithheld":   {script: damageStaysWithheld, adjust: withDamage(3)},
	"DamageAndPowerFailure": {script: damageAndPowerFailure, adjust: withDamage(3)},
	"DamageWithoutMajority": {script: damageWithoutMajority, adjust: withDamage(4)},
	"DamageWhileNodeIsDown": {script: damageWhileNodeIsDown, adjust: withDamage(3)},
	"DamagedLeaderIsLost":   {script: damagedLeaderIsLost, adjust: withDamage(3)},
	"DamageRecurs":          {script: damageRecurs, adjust: withDamage(3)},
})

func TestDamageScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, damageScenarios)
}

// withDamage lets replicas differ for a while. At the end all contents are compared, as in every run.
func withDamage(nodes int) func(*Config) {
	return func(cfg *Config) {
		noLoad(cfg)
		cfg.Nodes = nodes
		cfg.Ignore = func(err error) bool { return strings.Contains(err.Error(), "differs from its leader's") }
	}
}

// strayRecord is a key of the meta shard that nothing writes.
var strayRecord = []byte{shard.SystemKeyspace, 0xff}

// damage changes one key behind the backs of some replicas.
type damage struct {
	tenant
	key     []byte
	holders []*Node // of the key's replicas at the start; the leader is first
}

// newDamage pauses placement.
func newDamage(s *Script, key []byte) *damage {
	x := &damage{tenant: tenant{upgrade: upgrade{s, s.run.cluster, &s.run.checker.versions}}, key: key}
	x.digestsPaused = true
	s.untilRegistered()
	x.grow(3)
	x.Sleep(5 * time.Second)
	x.setPaused("true")
	x.holders = []*Node{x.leader()}
	for _, n := range x.nodes {
		if _, here := x.replica(n, x.id()); here && n != x.holders[0] {
			x.holders = append(x.holders, n)
		}
	}
	return x
}

func (x *damage) id() shard.ID { return x.descriptorOf(x.key).ID }

func (x *damage) leader() (n *Node) {
	x.Until("the shard has a leader", func() bool { n, _ = x.leaderOf(x.id()); return n != nil })
	return n
}

// flip gives the key another value on each of some nodes, and begins a check.
func (x *damage) flip(victims ...*Node) {
	for _, n := range victims {
		b, value := n.engine.NewBatch(), []byte("damaged on "+n.Name)
		if x.id() == shard.MetaID {
			b.PutUnversioned(x.key, value)
		} else {
			v := n.engine.NewView()
			versions, err := v.Versions(x.key, 1)
			x.Require(err == nil && len(versions) == 1 && v.Close() == nil, "%s lacks the key: %v", n.Name, err)
			b.PutVersion(x.key, versions[0].Revision, versions[0].Header, value)
		}
		x.Require(n.engine.CommitSync(b, 0, func() {}) == nil, "the damage is not written")
	}
	x.leader().store().CheckConsistency(x.id(), func(uint64, error) {})
	x.Sleep(3 * time.Second)
}

func (x *damage) requireLevel(n *Node, want quarantine.Level) {
	replicas := n.node.Report(node.ReportQuery{Replicas: true, Key: x.key}).Replicas
	x.Require(len(replicas) == 1 && replicas[0].Quarantine == uint32(want), "%s is not %v: %v", n.Name, want, replicas)
}

// requireWithheld asks a node's replica directly, and then makes it the leader, as an election could.
func (x *damage) requireWithheld(n *Node) {
	x.Until("the node has the shard", func() bool {
		r, here := x.replica(n, x.id())
		if !here {
			return false
		}
		state, _ := r.State()
		return state.Descriptor.Span.Contains(x.key)
	})
	r, _ := x.replica(n, x.id())
	state, _ := r.State()
	local, _ := n.store().LocalReader().Serving(x.key, false, state.LastRevision)
	x.Require(local == 0, "%s serves damaged data to its own router", n.Name)
	get := shard.Command{Kind: shard.KindGet, Key: x.key, Revision: state.LastRevision, AnyReplica: true}
	target := shard.Target{Shard: x.id(), Replica: r.Self(), EpochVersion: state.Descriptor.Epoch.Version}
	var answer *shard.Response
	n.store().Execute(shard.Request{Target: target, Command: shard.AppendCommand(nil, &get)}, func(p shard.Response) { answer = &p })
	x.Until("the get is answered", func() bool { return answer != nil })
	x.Require(answer.Err != nil, "%s serves damaged data", n.Name)

	x.Sleep(3 * time.Second)
	source, _ := x.replica(x.leader(), x.id())
	source.Group().TransferLeader(r.Self(), func(error) {})
	x.Until("the damaged replica is elected", func() bool { return r.Leadership().Leader == r.Self() })
	elected := x.loop.Now()
	x.Require(x.leader() != n, "%s leads with damaged data", n.Name)
	x.Require(x.loop.Now()-elected < time.Second, "%s hands over after %v", n.Name, x.loop.Now()-elected)
	x.grow(x.keys + 1)
}

func (x *damage) requireAlarms(count int) {
	for n := range x.servingNodes {
		alarms := n.node.Arbiter().Alarms()
		x.Require(len(alarms) == count, "%s lists the alarms %v, not %d", n.Name, alarms, count)
	}
}

// untilRebuilt lets placement work, and writes meanwhile.
func (x *damage) untilRebuilt() {
	x.setPaused("false")
	for slices.ContainsFunc(x.nodes, func(n *Node) bool { return len(n.node.Arbiter().Alarms()) > 0 }) {
		x.grow(x.keys + 1)
		x.Sleep(500 * time.Millisecond)
	}
	x.Until("the shard has its replicas", func() bool { return len(x.descriptorOf(x.key).Replicas) == len(x.holders) })
	x.Sleep(40 * time.Second) // longer than the pause between two checks
	rounds := x.arbiterPolls
	x.Sleep(2 * time.Second)
	x.Require(x.arbiterPolls == rounds, "a dispute does not end")
	x.requireAlarms(0)
}

// rebuilds: a minority is outvoted and replaced, whether it leads or not. Its nodes stay ready.
func rebuilds(key []byte, holders ...int) func(*Script) {
	return func(s *Script) {
		x := newDamage(s, key)
		var victims []*Node
		for _, i := range holders {
			victims = append(victims, x.holders[i])
		}
		x.flip(victims...)
		for _, n := range x.holders {
			x.requireLevel(n, map[bool]quarantine.Level{true: quarantine.Outvoted}[slices.Contains(victims, n)])
			x.Require(n.node.Arbiter().Check() == nil, "%s is not ready", n.Name)
		}
		x.Require(!slices.Contains(victims, x.leader()), "a replica leads with damaged data")
		x.requireAlarms(len(victims))
		if len(x.nodes) > len(x.holders) {
			x.When(func() bool { return len(x.descriptorOf(key).Replicas) < len(x.holders) }, func() {
				x.run.checker.Fail("a vote is given up beside a spare node")
			})
		}
		x.untilRebuilt()
		for _, n := range victims {
			x.requireCopies(n, 1)
		}
	}
}

func (x *damage) requireCopies(n *Node, want int) {
	copies, _ := n.engine.SetAsideCopies()
	x.Require(copies == want, "%s has set aside %d copies, not %d", n.Name, copies, want)
}

// damageRecurs: each damage gets a copy. At their limit the replica keeps its vote, until an operator deletes one.
func damageRecurs(s *Script) {
	x := newDamage(s, tenantKey(1))
	victim := x.holders[1]
	for range quarantine.CopiesMax - 1 {
		_, err := victim.engine.SetAside()
		x.Require(err == nil, "no copy: %v", err)
	}
	x.flip(victim)
	x.untilRebuilt()
	before := x.descriptorOf(x.key).Epoch
	x.flip(victim)
	x.Sleep(5 * time.Second)
	x.requireLevel(victim, quarantine.Outvoted)
	x.Require(x.descriptorOf(x.key).Epoch == before, "a vote is given up that cannot come back")
	x.Require(victim.disk.FS().RemoveAll("store/set-aside/1") == nil, "the copy is not deleted")
	x.untilRebuilt()
	x.requireCopies(victim, quarantine.CopiesMax)
}

// damageStaysWithheld: a quarantine outlives a crash, and follows the key into a child and back.
func damageStaysWithheld(s *Script) {
	x := newDamage(s, tenantKey(1))
	victim := x.holders[1]
	x.flip(victim)
	x.requireWithheld(victim)
	victim.Crash(false, 0)
	victim.Start()
	x.requireWithheld(victim)
	x.Split(x.key)
	x.requireWithheld(victim)
	x.Merge(x.key)
	x.requireWithheld(victim)
	x.untilRebuilt()
	x.requireCopies(victim, 1)
}

// damageAndPowerFailure: all nodes forget the dispute, and the damaged one opens it again.
func damageAndPowerFailure(s *Script) {
	x := newDamage(s, tenantKey(1))
	x.flip(x.holders[1])
	for _, n := range x.nodes {
		n.Crash(false, 0)
	}
	for _, i := range []int{0, 2, 1} { // so the damaged one is not elected
		x.holders[i].Start()
		x.Sleep(3 * time.Second)
	}
	x.requireAlarms(1)
	x.untilRebuilt()
	x.requireCopies(x.holders[1], 1)
}

// damageWithoutMajority: of three different replicas none is erased or copied, until an operator has chosen one.
func damageWithoutMajority(s *Script) {
	x := newDamage(s, tenantKey(1))
	leader, before := x.holders[0], x.descriptorOf(x.key).Clone()
	x.flip(x.holders[1:]...)
	x.setPaused("false")
	x.Sleep(10 * time.Second)
	x.Require(x.descriptorOf(x.key).Epoch == before.Epoch, "a replica is replaced without a majority")
	x.requireLevel(leader, quarantine.Disputed)
	x.requireAlarms(3)
	for _, n := range x.nodes {
		x.Require((n.node.Arbiter().Check() != nil) == slices.Contains(x.holders, n), "%s has the wrong health", n.Name)
	}
	x.requireWithheld(x.holders[1])

	x.setPaused("true")
	spare := x.otherNode(x.holders...)
	x.change(shard.Change{Kind: shard.AddLearner, Replica: before.NextReplica, Node: spare.node.Identity().Node})
	x.Sleep(3 * time.Second)
	copies := spare.node.Report(node.ReportQuery{Replicas: true, Key: x.key}).Replicas
	x.Require(len(copies) == 0, "disputed data is copied")
	for _, n := range x.holders[1:] {
		r, _ := x.replica(n, x.id())
		x.change(shard.Change{Kind: shard.Demote, Replica: r.Self()})
	}
	x.untilRebuilt()
}

func (x *damage) change(c shard.Change) {
	m := shard.MembershipChange{Shard: x.id(), Epoch: x.descriptorOf(x.key).Epoch, Changes: []shard.Change{c}}
	x.leader().node.ChangeMembership(m, func(shard.Descriptor, error) {})
	x.Until("the members have changed", func() bool { d := x.descriptorOf(x.key); return d.Epoch != m.Epoch && !d.IsJoint() })
	x.Sleep(time.Second)
}

// damageWhileNodeIsDown: one digest against another decides nothing, and writes go on. The third one decides.
func damageWhileNodeIsDown(s *Script) {
	x := newDamage(s, tenantKey(1))
	x.holders[2].Crash(false, 0)
	x.flip(x.holders[0])
	x.Sleep(5 * time.Second)
	x.grow(x.keys + 1)
	x.requireLevel(x.holders[0], quarantine.Disputed)
	x.requireLevel(x.holders[1], quarantine.Suspect)
	x.requireAlarms(2)
	x.holders[2].Start()
	x.Sleep(10 * time.Second)
	x.requireLevel(x.holders[0], quarantine.Outvoted)
	x.requireLevel(x.holders[1], quarantine.Trusted)
	x.untilRebuilt()
}

// damagedLeaderIsLost: only suspects are left, and one has forgotten its digest. They clear each other by a new check.
func damagedLeaderIsLost(s *Script) {
	x := newDamage(s, tenantKey(1))
	x.holders[2].Crash(false, 0)
	x.flip(x.holders[0])
	x.holders[0].Crash(false, 0)
	x.holders[1].Sync()
	x.Sleep(time.Second)
	x.holders[1].Crash(false, 0)
	x.holders[1].Start()
	x.holders[2].Start()
	x.Sleep(10 * time.Second)
	x.requireLevel(x.holders[1], quarantine.Trusted)
	x.requireLevel(x.holders[2], quarantine.Trusted)
	x.grow(x.keys + 1)
	x.holders[0].Start()
	x.Sleep(3 * time.Second)
	x.untilRebuilt()
}
