package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// These scenarios interrupt the leader of a merge at each of its steps.
var mergeProtocolScenarios = addScripts(map[string]scripted{
	"MergeUnderWrites":          {script: mergeUnderWrites, adjust: func(cfg *Config) { cfg.Workload.Think, cfg.Workload.Watchers = 5*time.Millisecond, 1 }},
	"NodeDiesBeforeReady":       {script: nodeDiesBeforeReady},
	"CrashAfterReady":           {script: crashAfterReady},
	"LeaderLostWhileOpen":       {script: leaderLostWhileOpen},
	"LeaderLostWithCommitInLog": {script: leaderLostWithCommitInLog},
})

func TestMergeProtocolScenarios(t *testing.T) { runScripts(t, mergeProtocolScenarios) }

// requestedMerge is a request for the merge of the first two user shards.
type requestedMerge struct {
	border      []byte
	left, right shard.ID
	leader      *Node // of left
	answered    bool
	err         error
}

func (s *Script) requestFirstMerge() *requestedMerge {
	shards := s.run.cluster.shards()
	m := &requestedMerge{border: shards[2].Span.Start, left: shards[1].ID, right: shards[2].ID}
	s.Sleep(500 * time.Millisecond)
	s.Until("both shards have leaders", func() bool { return s.Leader(m.left) != nil && s.Leader(m.right) != nil })
	m.leader = s.Leader(m.left)
	s.RequestMerge(m.border, func(err error) { m.answered, m.err = true, err })
	return m
}

func (s *Script) untilMergesEnd() {
	for s.run.cluster.whyMergesRemain() != "" {
		s.Sleep(10 * time.Millisecond)
	}
}

// mergeUnderWrites splits and merges at the same key again and again, so that each shard meets keys that it had before.
func mergeUnderWrites(s *Script) {
	border := s.run.cluster.shards()[2].Span.Start
	for range 3 {
		s.Sleep(100 * time.Millisecond)
		s.Merge(border)
		s.Sleep(100 * time.Millisecond)
		s.Split(border)
	}
}

// nodeDiesBeforeReady: the merge aborts, and right serves again without the node.
func nodeDiesBeforeReady(s *Script) {
	m := s.requestFirstMerge()
	s.UntilApplied(shard.KindBeginMerge, m.leader)
	victim := s.otherNode(m.leader, s.Leader(m.right))
	victim.Crash(false, 0)
	s.Until("the merge is answered", func() bool { return m.answered })
	s.Require(m.err != nil && strings.Contains(m.err.Error(), "was not ready"), "the answer is %v", m.err)
	s.untilMergesEnd()
	s.Fill(shard.UserSpan())
	victim.Start()
	s.Merge(m.border)
}

// crashAfterReady: a node loses what it has not synced, and applies the commit after its start.
func crashAfterReady(s *Script) {
	m := s.requestFirstMerge()
	victim := s.otherNode(s.UntilApplied(shard.KindCommitMerge, m.leader))
	victim.Crash(false, 0)
	s.Fill(shard.UserSpan())
	victim.Start()
	s.UntilApplied(shard.KindCommitMerge, victim)
}

// leaderLostWhileOpen: the next leader aborts the merge and thaws right.
func leaderLostWhileOpen(s *Script) {
	m := s.requestFirstMerge()
	s.UntilApplied(shard.KindFreeze, nil)
	m.leader.Crash(false, 0)
	s.UntilApplied(shard.KindEndMerge, nil)
	s.Fill(shard.UserSpan())
	m.leader.Start()
}

// leaderLostWithCommitInLog: only the leader has applied the commit, and it is cut off for longer than a merge may take. Its successor
// finds the commit in the log of a merge that it has seen open.
func leaderLostWithCommitInLog(s *Script) {
	m := s.requestFirstMerge()
	s.isolate(s.UntilApplied(shard.KindCommitMerge, nil), 3*time.Second)
	s.Sleep(3 * time.Second)
	s.untilMergesEnd()
	merges := &s.run.checker.merges
	s.Require(merges.absorbed[m.right] != nil && merges.aborted == 0, "the merge was aborted")
	s.Fill(shard.UserSpan())
}
