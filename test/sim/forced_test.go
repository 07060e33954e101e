package sim

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/server/force"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// These scripts force a new cluster on an image of a member's disk. It runs at the addresses of the run's own cluster,
// which has to pass all checks afterwards.
var forcedScripts = addScripts(map[string]scripted{
	"ForcedBesideTheOldMajority": {forcedBesideTheOldMajority, withMembers(3, 3)},
	"ForcedInASplit":             {func(s *Script) { forcedInAChange(s, shard.KindSplit) }, withMembers(3, 3)},
	"ForcedInAMerge":             {func(s *Script) { forcedInAChange(s, shard.KindCommitMerge) }, withMembers(3, 3)},
	"ForcedInItsRemoval": {forcedInItsRemoval, func(cfg *Config) {
		withMembers(3, 3)(cfg)
		cfg.Workload.Transactions, cfg.Workload.Think = 45, 10*time.Millisecond
	}},
})

func TestForcedScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, forcedScripts)
}

// onStore opens the store of a node that is down.
func (s *Script) onStore(n *Node, use func(*storage.Engine, *Env) error) {
	operator := s.run.loop.NewEnv("operator", exactClockRate)
	defer operator.Close()
	e, err := storage.Open(storage.Config{Dir: "store", FS: n.disk.FS(), Env: operator, Simulated: true})
	s.Require(err == nil, "opening the store of %s: %v", n.Name, err)
	err = errors.Join(use(e, operator), e.Close())
	s.Require(err == nil, "the store of %s: %v", n.Name, err)
}

// forceCluster returns the first node of a new cluster. Earlier attempts end after each of the steps.
func (s *Script) forceCluster(survivor *Node) *Node {
	old, checker := s.run.cluster, NewChecker(s.run.loop, s.run.trace)
	checker.ignore = func(err error) bool {
		s.run.checker.Fail("in the forced cluster: %v", err)
		return true
	}
	c, err := NewCluster(s.run.loop, s.run.trace, checker, ClusterConfig{Nodes: len(old.nodes), UserShards: 1,
		Bootstrap: true, FoundedByList: true, Founders: 1, Raft: old.raft})
	s.Require(err == nil, "%v", err)
	c.forced, c.net.foreign, old.net.foreign = true, old.nodes, c.nodes
	own := slices.Index(old.nodes, survivor)
	c.nodes[0], c.nodes[own] = c.nodes[own], c.nodes[0]
	n := c.nodes[0]
	n.disk.key = survivor.disk.key
	n.disk.replace(survivor.disk.mem.CrashClone(vfs.CrashCloneCfg{}))
	for end, over := 1, false; !over; end++ {
		s.onStore(n, func(e *storage.Engine, operator *Env) error {
			found, err := force.Inspect(e, operator, n.member())
			if err != nil {
				return err
			}
			if over = found.IsAlone(); over {
				return nil
			}
			err = found.Refusal()
			for _, step := range found.Steps(n.Address)[:end] {
				err = errors.Join(err, step())
			}
			// The transports of two simulated clusters never meet. In production their IDs see to that.
			if id, _, _ := e.Identity(); id.Cluster == old.ID {
				return errors.New("it was changed, and has the old cluster's ID")
			}
			return err
		})
	}
	n.Start()
	s.untilReady(n)
	return n
}

// doAt repeats a command at a node until it succeeds.
func (s *Script) doAt(n *Node, c shard.Command) (value string) {
	for served := false; !served; {
		over := false
		n.node.Router().Do(c, time.Second, func(res shard.Result, err error) {
			value, served = string(res.Value), err == nil
			s.After(time.Millisecond, func() { over = true })
		})
		s.Until(n.Name+" serves", func() bool { return over })
	}
	return value
}

func (s *Script) valuesAt(n *Node) map[string]string {
	values := map[string]string{}
	for _, key := range s.run.workload.keys {
		values[string(key)] = s.doAt(n, shard.Command{Kind: shard.KindGet, Key: key})
	}
	return values
}

// settledValues ends the load, and returns values that all members have.
func (s *Script) settledValues() map[string]string {
	s.run.workload.Stop()
	s.Until("the clients are idle", s.run.workload.Idle)
	s.Fill(shard.UserSpan())
	s.Sleep(time.Second)
	return s.valuesAt(s.run.cluster.nodes[0])
}

// requireValues also overwrites them, in the cluster and in want.
func (s *Script) requireValues(n *Node, want map[string]string) {
	got := s.valuesAt(n)
	s.Require(maps.Equal(got, want), "the forced cluster has %q, and not %q", got, want)
	for _, key := range s.run.workload.keys {
		want[string(key)] += "+"
		s.doAt(n, shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(want[string(key)])})
	}
}

func (s *Script) middleKey() []byte { return s.run.workload.keys[len(s.run.workload.keys)/2] }

func forcedBesideTheOldMajority(s *Script) {
	old := s.run.cluster.nodes
	s.untilReady(old...)
	s.Split(s.middleKey())
	values := s.settledValues()
	s.run.cluster.Close()
	survivor := s.forceCluster(old[0])
	defer survivor.cluster.Close()
	writeToOld := func() {
		s.requireService()
		s.Sleep(3 * time.Second)
	}

	powerCut(old[1:]) // they call the only member of a cluster
	writeToOld()
	s.requireValues(survivor, values)

	added := survivor.cluster.nodes[1] // at the address of old[1], which old[2] calls
	old[1].Crash(false, 0)
	old[2].Crash(false, 0)
	s.addMember(survivor, added, false)
	s.Until("the new member has an ID", added.Serving)
	old[2].Start()
	s.untilReady(added)
	s.requireValues(added, values)

	added.Crash(false, 0) // now each cluster has a member where the other expects one
	old[1].Start()
	writeToOld()
	old[1].Crash(false, 0)
	added.Start()
	s.untilReady(added)
	s.requireValues(added, values)

	survivor.cluster.Close()
	powerCut(old)
}

// forcedInAChange cuts the power when the first replica has applied a split or a merge. The survivor has it only in its
// log. Its directory is ahead, as if its replica of the meta shard had lagged less than the others.
func forcedInAChange(s *Script, kind shard.Kind) {
	old, border := s.run.cluster.nodes, s.middleKey()
	s.untilReady(old...)
	values := s.settledValues()
	if kind == shard.KindSplit {
		s.run.nemesis.activeSplits++
		(&splitter{nemesis: s.run.nemesis, key: border}).schedule()
		s.UntilApplied(kind, nil)
	} else {
		s.Split(border)
		s.Merge(border)
	}
	s.run.cluster.Close()
	i := slices.IndexFunc(old, func(n *Node) (unapplied bool) {
		s.onStore(n, func(e *storage.Engine, operator *Env) error {
			plans, err := offline.PlanRecovery(e, operator, nil)
			unapplied = slices.ContainsFunc(plans, func(p offline.Recovery) bool { return p.Refusal() != nil })
			return err
		})
		return unapplied
	})
	s.Require(i >= 0, "no store has the change only in its log")
	own := old[i].disk.mem.CrashClone(vfs.CrashCloneCfg{})
	s.onStore(old[i], func(e *storage.Engine, _ *Env) error {
		later, b := router.DirectoryRecord{Descriptor: s.run.cluster.descriptorOf(border).Clone()}, e.NewBatch()
		d := &later.Descriptor
		d.ID, d.Span.Start, d.Epoch.Version = 99, append(slices.Clip(border), 0), 99
		b.PutUnversioned(router.DirectoryKey(d.Span.Start), router.AppendDirectoryRecord(nil, &later))
		return e.Commit(b)
	})
	survivor := s.forceCluster(old[i])
	defer survivor.cluster.Close()
	old[i].disk.replace(own)
	s.requireValues(survivor, values)
	added := survivor.cluster.nodes[1]
	s.addMember(survivor, added, false)
	s.untilReady(added)
	s.requireValues(added, values)
	survivor.cluster.Close()
	powerCut(old)
}

// forcedInItsRemoval ends all members under load, before the survivor applies its own removal from a shard.
func forcedInItsRemoval(s *Script) {
	old := s.run.cluster.nodes
	s.untilReady(old...)
	s.Split(s.middleKey())
	s.requireService()
	s.Sleep(time.Second)
	leaving, id := old[2], old[2].ID
	old[0].node.Members().Remove(id, ignoreRoster)
	s.Until("a log of the member has its removal", func() (found bool) {
		s.run.checker.eachState(leaving.engine, func(r storage.ReplicaRecord, state *storage.ReplicaState) {
			log, err := leaving.engine.OpenLog(r.Shard, r.Replica)
			if s.run.checker.check(err); err != nil {
				return
			}
			defer log.Release()
			skip := func(uint64, []byte) error { return nil }
			s.run.checker.check(raftgroup.WalkLog(log, state.Applied, skip, func(_ uint64, encoded []byte) error {
				change, err := shard.DecodeMembershipChange(encoded)
				next, refusal := change.Apply(&state.Descriptor)
				_, stays := next.Replica(r.Replica)
				found = found || (refusal == nil && !stays)
				return err
			}))
		})
		return found
	})
	leaving.Crash(true, 0)
	s.run.cluster.Close()
	survivor := s.forceCluster(leaving)
	defer survivor.cluster.Close()
	erase(leaving)
	powerCut(old[:2])
	values, added := s.valuesAt(survivor), survivor.cluster.nodes[1]
	s.requireValues(survivor, values)
	s.run.workload.Stop()
	s.Until("the clients are idle", s.run.workload.Idle)
	s.run.cluster.Close()
	s.addMember(survivor, added, false)
	s.untilReady(added)
	s.requireValues(added, values)
	survivor.cluster.Close()
	powerCut(old[:2])
}
