package sim

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/encryption"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The scenarios of a node that is ready for a merge, and misses its commit. The checks after healing find lost data, and data
// without a replica.
var absorbScenarios = addScripts(map[string]scripted{
	"CrashAfterCommit":               {script: crashAfterCommit},
	"SnapshotTakesRightOver":         {script: snapshotTakesRightOver, adjust: withValuesOf(300)},
	"IngestedSnapshotTakesRightOver": {script: ingestedSnapshotTakesRightOver, adjust: withValuesOf(8 << 10)},
	"SplitAgainWhileNodeIsAway":      {script: splitAgainWhileNodeIsAway, adjust: withValuesOf(300)},
	"SplitAtTheOldBorder":            {script: splitAtTheOldBorder, adjust: withValuesOf(300)},
	"LeftRemovedBeforeCommit":        {script: leftRemovedBeforeCommit, adjust: func(cfg *Config) { cfg.Nodes = 4 }},
	"NoticeBeforeCommit":             {script: noticeBeforeCommit},
	"RecoverMidMerge":                {script: recoverMidMerge},
})

func TestAbsorbScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, absorbScenarios)
}

func withValuesOf(bytes int) func(*Config) {
	return func(cfg *Config) { cfg.Workload.ValueBytes = bytes }
}

// missedCommit is a merge of the first two user shards that was committed without a node.
type missedCommit struct {
	*Script
	away        *Node
	left, right *shard.Descriptor // before the merge
}

// missCommit returns when the merge is committed. The node that has missed that is down.
func missCommit(s *Script) missedCommit {
	m := beginMerge(s)
	s.Until("the node is ready", func() bool { return m.away.store().Pinned(m.right.ID) })
	m.away.env.Slow(roundQueues[0], 1000*time.Hour) // it still answers that it is ready
	s.UntilApplied(shard.KindCommitMerge, nil)
	m.away.Crash(false, 0)
	return m
}

// beginMerge fills both shards, and returns when left's leader has applied the begin. away is another node.
func beginMerge(s *Script) missedCommit {
	c := s.run.cluster
	border := c.descriptors[2].Span.Start
	s.Fill(shard.UserSpan())
	m := missedCommit{Script: s}
	m.left, m.right = c.neighboursAt(border)
	moved := false
	if s.run.nemesis.moveTogether(m.left, m.right, func() { moved = true }) {
		s.Until("both shards are on the same nodes", func() bool { return moved })
	}
	m.left, m.right = c.neighboursAt(border)
	s.RequestMerge(border, func(error) {})
	leader := s.UntilApplied(shard.KindBeginMerge, nil)
	for _, r := range m.left.Replicas {
		if r.Node != leader.ID {
			m.away = c.nodeNamed(c.nodeName(r.Node))
		}
	}
	return m
}

// truncateLog writes to the merged shard until no replica's log has the commit.
func (m missedCommit) truncateLog() {
	commit := m.run.checker.merges.absorbed[m.right.ID].commit.index
	for n := range m.run.cluster.servingNodes {
		for r, _ := n.store().Replica(m.left.ID); r.Group().Status().First <= commit; {
			m.Fill(m.left.Span)
			m.Sleep(20 * time.Millisecond)
		}
	}
}

// comeBack starts the node, and returns when it has erased its replica of right. After no step may the store have a tombstone for that
// replica beside an open left one. comeBack reports whether the tombstone is a merged one.
func (m missedCommit) comeBack() (absorbed bool) {
	if !m.away.Up() {
		m.away.Start()
	}
	m.Until("the node serves", m.away.Serving)
	var tombstone storage.Tombstone
	var err error
	m.Until("the right replica has a tombstone", func() (found bool) {
		tombstone, found, err = m.away.engine.Tombstone(m.right.ID)
		return found || err != nil
	})
	left, _, stateErr := m.away.engine.ReplicaState(m.left.ID)
	m.Require(err == nil && stateErr == nil, "reading the store: %v", errors.Join(err, stateErr))
	m.Require(left.Descriptor.Merge.Phase != shard.MergeOpen, "the open left replica has lost the right one")
	m.Until("the right replica is erased", func() bool {
		_, here := m.away.store().Replica(m.right.ID)
		return !here
	})
	return tombstone.Merged
}

// crashAfterCommit ends the process between the batch of the commit and the turn of the right replica.
func crashAfterCommit(s *Script) {
	m := beginMerge(s)
	s.UntilApplied(shard.KindCommitMerge, m.away)
	_, here := m.away.store().Replica(m.right.ID)
	s.Require(here, "the right replica is erased in the step of the commit")
	m.away.Crash(true, 0)
	s.Require(m.comeBack(), "the right replica was not absorbed")
}

func snapshotTakesRightOver(s *Script) {
	m := missCommit(s)
	m.truncateLog()
	s.Require(m.comeBack(), "the right replica was not absorbed")
}

func ingestedSnapshotTakesRightOver(s *Script) {
	m := missCommit(s)
	m.truncateLog()
	for range 6 { // about 64 KiB each time
		s.Fill(shard.Span{Start: m.left.Span.Start, End: m.right.Span.End})
	}
	s.Require(m.comeBack(), "the right replica was not absorbed")
}

// splitAgainWhileNodeIsAway brings a snapshot that ends within the frozen replica.
func splitAgainWhileNodeIsAway(s *Script) {
	m := missCommit(s)
	key := s.run.workload.keys[12]
	s.Require(m.right.Span.Contains(key), "%q is not in the right shard", key)
	s.Split(key)
	m.truncateLog()
	reaches := s.run.cluster.descriptorOf(m.left.Span.Start).Span.Overlaps(m.right.Span) // Split may split at further keys
	s.Require(m.comeBack() == reaches, "the snapshot reaches the right replica: %v; it was absorbed: %v", reaches, !reaches)
	s.run.checker.checkNoOrphans(m.away.Name, m.away.engine)
}

// splitAtTheOldBorder brings a snapshot that looks like one after an abort. The frozen replica is an orphan, and is in the child's way.
func splitAtTheOldBorder(s *Script) {
	m := missCommit(s)
	s.Split(m.right.Span.Start)
	m.truncateLog()
	s.Require(!m.comeBack(), "the right replica was absorbed")
}

func leftRemovedBeforeCommit(s *Script) {
	m := missCommit(s)
	moved := false
	for _, n := range s.run.cluster.nodes {
		if _, member := m.left.ReplicaOn(n.ID); !member {
			(&mover{nemesis: s.run.nemesis, shard: m.left.ID, source: m.away, target: n, done: func() { moved = true }}).schedule()
		}
	}
	s.Until("the merged shard has left the node", func() bool { return moved })
	s.Require(!m.comeBack(), "the right replica was absorbed")
}

// noticeBeforeCommit tells the right replica of its end while the left one cannot learn of the commit.
func noticeBeforeCommit(s *Script) {
	m := missCommit(s)
	s.isolate(m.away, time.Second)
	m.away.Start()
	s.Until("the node serves", m.away.Serving)
	r, _ := m.right.ReplicaOn(m.away.ID)
	m.away.node.Host().RemoveAbsorbed(m.right.ID, r)
	s.Require(m.comeBack(), "the right replica was not absorbed")
}

// recoverMidMerge recovers both shards from the node that has missed the commit. It does that on an image of the disk, because the
// checker allows no log to fork.
func recoverMidMerge(s *Script) {
	m := missCommit(s)
	own := encryption.Wrap(m.away.disk.mem.CrashClone(vfs.CrashCloneCfg{}), m.away.disk.key)
	operator := s.run.loop.NewEnv("operator", exactClockRate)
	defer operator.Close()
	e, err := storage.Open(storage.Config{Dir: "store", FS: own, Env: operator, Simulated: true})
	s.Require(err == nil, "opening the image: %v", err)
	defer e.Close()
	lost := s.otherNode(m.away)
	plans, err := offline.PlanRecovery(e, operator, []shard.NodeID{lost.ID, s.otherNode(m.away, lost).ID})
	err = errors.Join(err, offline.Recover(e, plans, func() {}))
	s.Require(err == nil, "the recovery: %v", err)
	var spans []shard.Span
	s.run.checker.eachState(e, func(_ storage.ReplicaRecord, state *storage.ReplicaState) {
		d := &state.Descriptor
		spans = append(spans, d.Span)
		s.Require(d.Merge.Phase == shard.NoMerge || d.ID == m.left.ID && d.Merge.Phase == shard.MergeAborted, "shard %d is %v", d.ID, d.Merge.Phase)
	})
	s.Require(len(spans) == len(s.run.cluster.descriptors), "the recovered shards cover %v", spans)
	s.run.checker.checkContent("the image", e)
	s.Require(m.comeBack(), "the right replica was not absorbed")
}
