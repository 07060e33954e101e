//go:build planted

package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

// A read that does not check the seqlock returns old data. The simulation cannot show that,
// because there a read is one step.
func TestPlantedBugs(t *testing.T) {
	defer planted.Choose("")
	for _, bug := range []planted.Bug{"", planted.DescriptorNotRechecked} {
		planted.Choose(bug)
		want := "new"
		if bug != "" {
			want = "old"
		}
		if got, _ := readAcrossDescriptorChange(t, get("\x02k")); string(got.Result.Value) != want || got.Err != nil {
			t.Errorf("with %q: %+v", bug, got)
		}
	}
}

// Each of these bugs lets a leader serve a read at revision 10 before it can know that no write up to
// 10 is missing.
func TestPlantedBugsOfReadsAtARevision(t *testing.T) {
	defer planted.Choose("")
	for _, c := range []struct {
		bug       planted.Bug
		allocated shard.Revision // the newest revision when the read arrives
		want      string         // without the bug
		wrong     string
	}{
		// A write with revision 1 is on its way.
		{planted.ReadAtRevisionSkipsWrites, 10, "not leader 7: replica 2 on node 2 (node2:7400) in term 6", "at 10:"},
		// The leader is deposed while it waits for that write. Its successor may have written more.
		{planted.ReadAtRevisionNotConfirmed, 10, "not leader 7: replica 2 on node 2 (node2:7400) in term 6", "at 10: c=value@1"},
		// Others will get revisions up to 10 later, also a successor that this leader knows nothing of.
		{planted.ReadAtRevisionNotKnown, 5, shard.ErrFutureRevision.Error(), "at 10: c=value@1"},
	} {
		for _, bug := range []planted.Bug{"", c.bug} {
			planted.Choose(bug)
			h, _, g := newTestShard(t)
			h.send(target(7), put("\x02c", "value"))
			h.revisions.next = c.allocated
			a := h.send(target(7), at(10, scan("\x02b", "\x02m")))
			g.confirm(nil)
			h.env.Drain()
			g.apply(t)
			h.env.Drain()
			if bug == planted.ReadAtRevisionNotKnown {
				g.confirm(nil)
				h.env.Drain()
			}
			if a.times == 0 {
				g.follow()
				g.confirm(&shard.NotLeaderError{Shard: 7})
			}
			got, want := "", c.want
			if p := a.response(t); p.Err != nil {
				got = describe(p.Err)
			} else {
				got = rows(p)
			}
			if bug != "" {
				want = c.wrong
			}
			if got != want {
				t.Errorf("%s, planted: %v: %s, want %s", c.bug, bug != "", got, want)
			}
		}
	}
}

// Each of these bugs makes the test fail that is named for its rule.
func TestPlantedBugsFailTheirTests(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.RetryGuardedByLeader, Test: TestRetryOfAGuardedWrite},
		{Bug: planted.RetryScreened, Test: TestRetryIsNotScreened},
		{Bug: planted.GuardIgnoresEarlierWrite, Test: TestGuardedWritesThatRace},
		{Bug: planted.PreviousKeptOverEntries, Test: TestGuardOvertakenByATransaction},

		{Bug: planted.DecisionForgottenEarly, Test: TestParticipantAwayPastRetention},
		{Bug: planted.PartsEndedUndetermined, Test: TestLeaderLostWithDecideInLog},
		{Bug: planted.AttemptIDKept, Test: TestLateEndOfEarlierAttempt},
		{Bug: planted.ReadsIgnoreParts, Test: TestPagedScanAcrossAPart},
		{Bug: planted.ReadsAtRevisionIgnoreParts, Test: TestOldReadRepeatedElsewhere},
		{Bug: planted.FollowersIgnoreParts, Test: TestFollowerReadMeetsPart},
		{Bug: planted.PartsNotedAfterView, Test: TestPartEndsAfterTheViewIsOpened},
		{Bug: planted.ScanWaitsForPageOnly, Test: TestPagedScanAcrossAPart},
		{Bug: planted.SnapshotWithoutParts, Test: TestSnapshotCarriesParts},
		{Bug: planted.DigestPassesParts, Test: TestDigestAmidParts},
		{Bug: planted.PassedDecisionStays, Test: TestReadDoesNotWaitForTheRevisionOfADecision},
		{Bug: planted.OracleNotConfirmed, Test: TestValidationConfirmsTheOracle},
		{Bug: planted.SharedNearOverflow, Test: TestCounterNearAnOverflowIsNotShared},
		{Bug: planted.RevisionChosenEarly, Test: TestReadEndsBesideAStreamOfParts},
		{Bug: planted.ReservationsInARow, Test: TestWriteWaitsForNoLaterReservation},
		{Bug: planted.ReaderReserves, Test: TestEveryKindNeedsItsRight},
		{Bug: planted.NobodyGivesWay, Test: TestTransactionsInACircle},
		{Bug: planted.StaleScan, Test: TestSearchAnswersForClosedShardsOnly},

		{Bug: planted.SweepAborted, Test: TestLateNeverMeetsSweep},
		{Bug: planted.FreedBeforeStep, Test: TestOldReadDuringSweep},
		{Bug: planted.WaitRestarted, Test: TestWaitersTimeOutWhileOtherPartsComeAndGo},
		{Bug: planted.LeasedKeyFree, Test: TestNeighbourOfLeasedKey},

		{Bug: planted.ClosedDuringAllocation, Test: TestCloseWaitsForOwnWrites},
		{Bug: planted.LeaseAtStart, Test: TestLeaseEndsDuringTheAllocation},
		{Bug: planted.BlindDelete, Test: TestDeleteLeased},

		{Bug: planted.PinnedInstalls, Test: TestOnlyAnOpenLeftReplicaPins},
		{Bug: planted.NoTakeOver, Test: TestSnapshotOverlapsOnlyThePinnedReplica},

		{Bug: planted.SystemScan, Test: TestUsersReadOnlyPublicRecords},
		{Bug: planted.DeleteRangeUnread, Test: TestEveryKindNeedsItsRight},
		{Bug: planted.AddUnread, Test: TestEveryKindNeedsItsRight},
		{Bug: planted.ElseUnchecked, Test: TestEveryKindNeedsItsRight},
		{Bug: planted.SessionTaken, Test: TestWhoSupersedesAStream},
		{Bug: planted.SessionOfUserTaken, Test: TestWhoSupersedesAStream},
	})
}
