//go:build planted

package raftgroup

import (
	"cmp"
	"testing"
	"testing/cryptotest"

	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// A scenario passes without its planted bug, and fails with it.
func TestPlantedBugs(t *testing.T) {
	defer planted.Choose("")
	for _, s := range append(leaseScenarios, []plantedScenario{
		{zombieReplicaVotes, []planted.Bug{planted.TombstoneNotWritten}},
		{func(t testing.TB) error { return absentReplicaLearnsOfRemoval(t, false) }, []planted.Bug{planted.RemovalNotAnnounced}},
		{noticeReachesPinnedReplica, []planted.Bug{planted.PinnedErased}},
		{crashBeforeRightIsErased, []planted.Bug{planted.AbsorbedDeletesData}},
		{lostCommitAfterRemoval, []planted.Bug{planted.VoterRemovedAtOnce}},
		{leaderDiesAfterLeave, []planted.Bug{planted.CommitNotTold}},
		{learnerBlocksElection, []planted.Bug{planted.CommitNotTold}},
	}...) {
		for _, bug := range append([]planted.Bug{""}, s.bugs...) {
			t.Run(string(cmp.Or(bug, "without "+s.bugs[0])), func(t *testing.T) {
				cryptotest.SetGlobalRandom(t, 1) // raft's election timeouts
				planted.Choose(bug)
				err := s.run(t)
				if (err != nil) != (bug != "") {
					t.Errorf("on %t: %v", bug != "", err)
				}
				t.Log(err)
			})
		}
	}
	// These need several faults at a time.
	for _, c := range []struct {
		bug   planted.Bug
		seeds uint64
	}{
		{planted.SupportCountedFromAnswer, 200},
		{planted.VoteInSpiteOfPromise, 20},
	} {
		t.Run(string(c.bug), func(t *testing.T) {
			planted.Choose(c.bug)
			for seed := range c.seeds {
				if err := leasesAtRandom(t, seed); err != nil {
					t.Log(err)
					return
				}
			}
			t.Errorf("%d seeds did not find it", c.seeds)
		})
	}
}
