package raftgroup

import (
	"errors"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// startShard starts shard 5 on the first three nodes, and waits for the promises to its leader. It returns the
// leader's node and the other two.
func (c *cluster) startShard() (leader, a, b *testNode) {
	c.t.Helper()
	c.startAndPut()
	c.mustAgree(5)
	leader = c.waitLeader(5)
	a, b = c.node(leader.id%3+1), c.node((leader.id+1)%3+1)
	c.awaitPromises(leader, a, b)
	return leader, a, b
}

// awaitPromises waits until followers have promised to vote for nobody but a leader, which then has a lease.
func (c *cluster) awaitPromises(leader *testNode, followers ...*testNode) {
	c.t.Helper()
	c.until("the leader has all promises", func() bool {
		for _, f := range followers {
			if g := f.group(5); g.promise.leader != leader.group(5).replica || !g.bound() {
				return false
			}
		}
		return leader.group(5).Status().Lease
	})
}

// leadBy transfers the leadership of shard 5 to a node.
func (c *cluster) leadBy(n *testNode) {
	c.t.Helper()
	target := c.replicaOn(5, n.id)
	for c.waitLeader(5) != n {
		c.leader(5).group(5).TransferLeader(target, func(error) {})
		c.runFor(50 * time.Millisecond)
	}
}

// leaseConflict runs the cluster for d, and returns an error if a leader has a lease when a later one is
// elected.
func (c *cluster) leaseConflict(id shard.ID, d time.Duration) error {
	terms := map[shard.ID]uint64{}
	for end := c.env.Now() + d; c.env.Now() < end && c.env.Step(); {
		if err := c.checkLeases(id, terms); err != nil {
			return err
		}
	}
	return nil
}

// briefSupport makes support end before raft's own check of the quorum deposes a leader.
func (c *cluster) briefSupport() {
	c.config = func(cfg *Config) { cfg.SupportDuration = 500 * time.Millisecond }
}

// leaseByOneHalf replaces a voter. The leader has applied the joint configuration, and the old voters do not
// know that it is committed. They elect another leader by the configuration before. The leader has the promises
// of a majority of the new voters only.
func leaseByOneHalf(t testing.TB) error {
	c := newCluster(t, 61, 4)
	c.briefSupport()
	c.startAndPut()
	added, l := c.addLearner(5, 4), c.waitLeader(5)
	c.mustAgree(5)
	joint := l.machine(5).Applied().Index + 1
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		return from != l.id || to == 4 || e.support.incarnation == 0 && e.msg.GetCommit() < joint
	}
	c.changeUntilApplied(5, shard.Change{Kind: shard.Promote, Replica: added}, shard.Change{Kind: shard.Demote, Replica: c.replicaOn(5, l.id%3+1)})
	if err := c.leaseConflict(5, 10*time.Second); err != nil {
		return err
	}
	if c.leader(5) == l {
		t.Error("the old voters have elected nobody")
	}
	return nil
}

// failedTransfer loses the order to take over. The leader goes on without a lease, and needs another term to get one.
func failedTransfer(t testing.TB) error {
	c := newCluster(t, 92, 3)
	l, _, _ := c.startShard()
	c.filter = func(_, _ shard.NodeID, e *envelope) bool { return e.msg.GetType() != raftpb.MsgTimeoutNow }
	l.group(5).TransferLeader(shard.ReplicaID(l.id%3+1), func(error) {})
	c.runFor(50 * time.Millisecond)
	if l.group(5).Status().Lease {
		t.Error("the leader has a lease after it has ordered another to take over")
	}
	if !c.within(10*time.Second, func() bool { s := c.waitLeader(5).group(5).Status(); return s.Lease && s.Asleep }) {
		return errors.New("after a transfer that has failed the shard has no lease")
	}
	return nil
}

// lateOrder delivers an order to take over after the leader has waited for its effect. The leader does not hear of its
// successor.
func lateOrder(t testing.TB) error {
	c := newCluster(t, 78, 3)
	l, target, _ := c.startShard()
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		return to != l.id && e.msg.GetType() != raftpb.MsgTimeoutNow
	}
	g := l.group(5)
	g.TransferLeader(target.group(5).replica, func(error) {})
	c.runFor(50 * time.Millisecond)
	target.deliver(l.id, 5, plainMessage{Type: raftpb.MsgTimeoutNow, From: uint64(g.replica), To: uint64(target.group(5).replica), Term: g.Term()}.pb())
	return c.leaseConflict(5, time.Second)
}

// atSomeTime runs a scenario that depends on when a replica falls asleep, or on when it has asked for votes.
func atSomeTime(scenario func(t testing.TB, seed uint64) error) func(testing.TB) error {
	return func(t testing.TB) error {
		for seed := range uint64(20) {
			if err := scenario(t, seed); err != nil {
				return err
			}
		}
		return nil
	}
}

// withEitherTrust runs a scenario with reads that roll calls confirm, and with reads that rely on the lease.
func withEitherTrust(scenario func(t testing.TB, trust rollcall.Trust) error) func(testing.TB) error {
	return func(t testing.TB) error {
		return errors.Join(scenario(t, rollcall.Never), scenario(t, rollcall.Always))
	}
}

// plantedScenario has a test of rules, and the planted bugs that break them. run returns an error if one is on.
type plantedScenario struct {
	run  func(testing.TB) error
	bugs []planted.Bug
}

// leaseScenarios covers the rules of leases and sleep, together with leasesAtRandom.
var leaseScenarios = []plantedScenario{
	{withEitherTrust(pausedLeaderReads), []planted.Bug{planted.ClockStopsInPause}},
	{atSomeTime(restartedGranter), []planted.Bug{planted.EpochsNumberedAnew}},
	{clocksApart, []planted.Bug{planted.NoMarginForDrift}},
	{endedSupport, []planted.Bug{planted.EndedEpochExtended}},
	{atSomeTime(lateRequest), []planted.Bug{planted.EarlierIncarnationHeard}},
	{atSomeTime(restartedVoter), []planted.Bug{planted.NoSilenceAfterStart}},
	{promotedLearner, []planted.Bug{planted.LearnerKeepsNoPromise}},
	{lateAnswer, []planted.Bug{planted.AnswerStampedLate}},
	{lateRelease, []planted.Bug{planted.EarlierReleaseTaken}},
	{promiseToRemovedLeader, []planted.Bug{planted.LaterEntryIgnored}},
	{unappliedEntry, []planted.Bug{planted.SettledWithUnappliedEntries}},
	{settledUntilSupportEnds, []planted.Bug{planted.SettledWithoutLease}},
	{leaseByOneHalf, []planted.Bug{planted.LeaseByOneHalf}},
	{withEitherTrust(readDuringApply), []planted.Bug{planted.ReadWithoutCommitIndex}},
	{lateOrder, []planted.Bug{planted.LeaseAfterTransfer}},
	{failedTransfer, []planted.Bug{planted.NoTermAfterTransfer}},
	{deafLeader, []planted.Bug{planted.NoRelease, planted.ReleasedOnce}},
	{briefLeader, []planted.Bug{planted.LeadershipNotedByTick}},
	{stoppedLeader, []planted.Bug{planted.StoppedLeaderKeepsPromises}},
	{unsupportedLeader, []planted.Bug{planted.FollowerSleepsUnsupported}},
	{atSomeTime(silentPromise), []planted.Bug{planted.SleepWithoutRound}},
	{atSomeTime(sleepingLeaderDies), []planted.Bug{planted.EndOfSupportUnnoticed, planted.LeaderNotForgotten, planted.NobodyStands}},
	{unawareVoter, []planted.Bug{planted.NewEpochUnnoticed}},
	{unheardFollower, []planted.Bug{planted.ReturnOfSupportUnnoticed}},
	{atSomeTime(leaderForgetsRemoval), []planted.Bug{planted.SleeperNeverAsks}},
	{atSomeTime(rejectedLeader), []planted.Bug{planted.RefusalEndsLease, planted.ReadsRelyOnSupport}},
	{hastyFollowers, []planted.Bug{planted.TimeoutEndsLease}},
	{shorterRequest, []planted.Bug{planted.LeaseShortened}},
	{greedyLeader, []planted.Bug{planted.LeaseAboveDuration}},
	{withEitherTrust(replacedLeaderReads), []planted.Bug{planted.SupportedLeaderReads}},
	{replacedLeaderIsSettled, []planted.Bug{planted.SupportedLeaderSettled}},
	{withEitherTrust(answerAfterItsLease), []planted.Bug{planted.LeaseCountedFromAnswer}},
	{cutLink, []planted.Bug{planted.SuspectedAlone}},
	{networkFails, []planted.Bug{planted.SuspectedInOutage}},
	{patientLeader, []planted.Bug{planted.ImpatientLeader}},
}

// TestLeases runs the scenarios without the bugs. TestPlantedBugs runs them with the bugs, too.
func TestLeases(t *testing.T) {
	for _, s := range leaseScenarios {
		t.Run(string(s.bugs[0]), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, 1) // raft's election timeouts
			if err := s.run(t); err != nil {
				t.Error(err)
			}
		})
	}
}
