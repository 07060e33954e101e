//go:build planted

package sim

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// wrongResult has what the checks say of an operation that saw or did the wrong thing.
const wrongResult = "a result is none of|not linearizable|do not follow real time|contradicts the logs|has an unexpected result|another result than|no interval is left|took effect"

// wrongOutcome also has what they say of a transaction whose shards do not agree.
const wrongOutcome = wrongResult + "|has wrong versions|an add of a decided transaction fails"

const failedAddWritesNothing = "a failed add writes nothing"

const tooNew = "an operation of cluster version"

const secondCluster = "has identity|have founded a cluster|has got the ID"

const oldPolicy = "holds a valid copy"

const needsNoClock = "a revocation needs no clock"

const deletedUserWrites = "a deleted user has written"

const noService = "has served no|does not serve"

const wrongCount = "a count differs from a walk"

const wrongCopy = "contradicts the logs|" + wrongCount

const wrongEvents = "a watch contradicts the logs"

const missedByTransaction = "has missed an earlier write|has an unexpected result|its client got another result"

const wrongOrder = "do not follow real time|as a future one"

const wrongRenewal = "was kept alive|ends before its time|and all are alive"

// wrongByClock has what the checks say when a replaced leader serves.
const wrongByClock = wrongResult + "|" + wrongOrder + "|" + wrongRenewal + "|a read misses a transaction"

// plantedBugs lists in how many seeds each bug must be found, and by which check. message has
// parts of its error text, separated by bars. Violations with a text in ignore are ignored, so a
// later check can find the bug.
var plantedBugs = []struct {
	bug       planted.Bug
	seeds     uint64
	invariant string // for the printed line
	message   string
	ignore    string
	scenario  string // empty: random faults
}{
	{planted.AckBeforeQuorum, 3, "no acknowledged write is lost", "is in no log|not linearizable|no interval is left|missed a write|do not follow real time|two attempts of one write|took effect", "", ""},
	{planted.NoFsyncBeforeAck, 3, "what is promised outlives a crash", "restarted with|differs at index|forks at index|is out of range", "", ""},
	{planted.VoteBeforeEarlierSync, 40, "what is promised outlives a crash", "restarted with|votes twice", "", "VotesArriveTwice"},
	{planted.StateApartFromData, 20, "content is what the log says", "is missing|different content|has an unexpected result|differs|has 0 leaders, 0 replicas|the state has", "", "CrashesOnFastDisks"},
	{planted.EpochNotChecked, 10, "a change applies to its epoch", "a membership change for epoch", "", "ReplicasMoveUnderLoad"},
	{planted.ReadBeforeOwnTerm, 10, "histories are linearizable", "not linearizable|no interval is left|do not follow real time|contradicts the logs", "", "SingleVoterRestarts"},
	{planted.UninitializedReplicaAppends, 5, "a replica applies its log", "not initialized|stops at index|panic", "", ""},
	{planted.TakeOverLeaks, 4, "no data without a replica", "which no replica on it covers", "", "SplitAgainWhileNodeIsAway"},
	{planted.EraseBeforeInstall, 1, "an open left replica keeps the right one", "has lost the right one", "", "IngestedSnapshotTakesRightOver"},
	{planted.ReadDuringInstall, 20, "a read at R repeats", "contradicts the logs|missed a write|something else", "", "ReadsDuringInstall"},
	{planted.RetryWithoutLookup, 3, "no write takes effect twice", "took effect twice|another result than the first|after a marked attempt changed nothing", "", ""},
	{planted.RetryWithoutLookup, 3, "no write takes effect twice", "took effect twice|another result than the first|after a marked attempt changed nothing", "", "LostAckRetryAcrossMove"},
	{planted.RevisionAllocatedAhead, 10, "revisions follow real time", "do not follow real time|took effect twice", "as a future one|reaches a caller|contradicts the logs", "LeasesEndUnderLoad"},
	{planted.AllocateWithoutConfirming, 3, "revisions follow real time", "do not follow real time|contradicts the logs", "as a future one|reaches a caller|its client got another result", "DeposedMetaLeaderAllocates"},
	{planted.UpperBoundNotApplied, 5, "revisions are unique", "two writes have one revision|is also that of|do not follow real time|took effect twice|as a future one", "", "DeposedMetaLeaderAllocates"},
	{planted.ReadFromViewBelow, 4, "a read at R repeats", "contradicts the logs", "which was never allocated", ""},
	{planted.ReadAtRevisionSkipsWrites, 10, "a read at R repeats", "contradicts the logs|missed a write", "outlives its lease", "BatchesOverlap"},
	{planted.ScanAtShardsNewest, 30, "revisions follow real time", "do not follow real time", "", ""},
	{planted.ReadAtRevisionNotKnown, 3, "a read at R repeats", "which was never allocated", "", "ReadsOfTheFuture"},
	{planted.ReadIndexBySuccessor, 3, "revisions follow real time", "do not follow real time", "", "DeposedMetaLeaderAllocates"},
	{planted.RoundConfirmsReads, 3, "sleep never confirms a read", "raft has panicked", "", ""},
	{planted.GCThresholdIgnoredByReads, 10, "a read at R repeats", "contradicts the logs", "", ""},
	{planted.StaleStreamNotDropped, 4, "no write takes effect twice", "took effect twice|another result than the first|after a marked attempt changed nothing", "", "NewStreamOvertakesStalledOne"},
	{planted.StaleRevisionApplied, 2, "revisions increase in a log", "revision", "", "StaleRevisionInTheLog"},
	{planted.ProposedInLaterTerm, 8, "no write takes effect twice", "took effect twice|another result than the first|after a marked attempt changed nothing", "", "LateAttemptInALaterTerm"},
	{planted.TombstoneCollectedFirst, 10, "content is what the log says", "is visible at the GC threshold|has an unexpected result|differs from its leader's|has different content", "has result revision|CreateRevision|are left to delete|" + wrongCount, ""},
	{planted.NoMarkerForNoOp, 20, "a retry is told the same", "after a marked attempt changed nothing", "is missing|another result than the first|none of the|failed at revision 0", "ReplacedClientsResume"},
	{planted.TombstoneNotWritten, 10, "a removed replica never acts again", "which was removed from", "", "ReplicasMoveUnderLoad"},
	{planted.RemovalNotAnnounced, 10, "everything converges once healed", "not converged", "", "RemovedWhileAway"},
	{planted.VoterRemovedAtOnce, 10, "a voter is demoted first", "a voter is demoted first", "", "ReplicasMoveUnderLoad"},
	{planted.CommitNotTold, 20, "one failure strands no shard", "not converged|have not returned", "", "LeaderDiesAfterLeave"},
	{planted.SplitOverwritesVote, 20, "what is promised outlives a split", "votes twice|goes from|restarted with", "", ""},
	{planted.ChildBelowLastRevision, 3, "a child starts above its parent's revisions", "has last revision", "", ""},
	{planted.ChildBelowLastRevision, 3, "a read at R repeats", "contradicts the logs|never written|not linearizable", "has last revision", ""},
	{planted.GCThresholdNotCopied, 10, "a GC threshold never decreases, not even across splits", "has GC threshold", "", "SplitsDuringGC"},
	{planted.GCThresholdNotCopied, 20, "a read at R repeats", "contradicts the logs|is missing|differs from its leader's", "has GC threshold", "SplitsDuringGC"},
	{planted.EpochNotChecked, 3, "a write applies to its epoch", "is applied to version|is applied to epoch", "", ""},
	{planted.EndOfSupportUnnoticed, 60, "everything converges once healed", "not converged|without faults", "", ""},
	{planted.NobodyResigns, 7, "an outage is bounded", noService, "", "LateNode"},
	{planted.UnsupportedLeaderStays, 48, "an outage is bounded", noService, "", "DeafNode"},
	{planted.SmallQuestions, 3, "an outage is bounded", noService, "", "LinkDropsLargePackets"},
	{planted.DialUnnoticed, 48, "an outage is bounded", noService, "", "LinkDropsLargePackets"},
	{planted.NobodySlow, 7, "an outage is bounded", noService, "", "StutteringNode"},
	{planted.LaggardTakesOver, 48, "an outage is bounded", noService, "", "StopBesideSlowDisk"},
	{planted.AllResign, 3, "a common fault blames none", "has resigned|" + noService, "", "NetworkStutters"},
	{planted.AllSlow, 3, "a common fault blames none", "is found slow", "", "NetworkStutters"},
	{planted.SplitIgnoresTombstone, 20, "a removed replica never acts again", "which was removed from|two shards that overlap", "", "SplitComesAfterTheRemoval"},
	{planted.ResolveBelowLastRevision, 20, "revisions increase in a log", "has last revision|it lacks|" + wrongResult, "has wrong versions", ""},
	{planted.PartReadsNotBlocked, 40, "transactions are in one order", wrongResult, "", ""},
	{planted.PartsIgnoredAtApply, 20, "transactions are in one order", "has wrong versions|" + wrongResult, "", ""},
	{planted.ReadsIgnoreParts, 40, "histories are linearizable", wrongResult, "", ""},
	{planted.SnapshotWithoutParts, 40, "everything converges once healed", "differs at index|differs from its leader's|has 0 leaders|not converged|has result revision|" + wrongResult, "", ""},
	{planted.PreparesOvertake, 2, "nobody starves", "starves", "", "NobodyStarves"},
	{planted.ValidatedEarly, 2, "a transaction reads at its revision", missedByTransaction, "", "ValidationRacesAPut"},
	{planted.ValidationPassesWrites, 2, "a transaction reads at its revision", missedByTransaction, "", "ValidationRacesAPut"},
	{planted.ValidationPassesParts, 2, "a transaction reads at its revision", missedByTransaction, "", "ValidationRacesATransaction"},
	{planted.ValidatedOnce, 2, "a transaction reads at its revision", missedByTransaction, "", "ValidationIsRepeated"},
	{planted.ReadPassesDecision, 2, "a lock fences its last holder", "a read misses a transaction", "", "ValidationKeepsAFence"},
	{planted.LateShardValidated, 2, "shards fail independently", "a lost shard holds up", "", "ValidationOfALostShard"},
	{planted.SharedPartsEndInAnyOrder, 6, "adds take effect in the order of revisions", "wrong versions|on another replica|contradicts the logs", "", "BusyCountersUnderFaults"},
	{planted.SumOfSharedPrepare, 2, "an add returns its sum", "its client got another result", "", "BusyCountersUnderFaults"},
	{planted.ScanMeetsNewParts, 2, "nobody starves", "starves", "", "NobodyStarves"},
	{planted.PrecedenceNeverLapses, 2, "shards fail independently", "stops other keys", "", "PrecedenceBesideLostShard"},
	{planted.AppendBlocksNoScan, 10, "an outbox has no gap", "has missed a key", "", "OutboxWhileShardsChange"},
	{planted.AppendStampedAtPrepare, 10, "a stamp is the revision of its commit", wrongOutcome, "", "OutboxWhileShardsChange"},
	{planted.AppendInEveryShare, 10, "one shard writes a stamped key", wrongOutcome, "", "OutboxWhileShardsChange"},
	{planted.AppendRepeated, 30, "an append takes effect once", "took effect twice", "", "OutboxWhileShardsChange"},
	{planted.AddWraps, 10, "an add is exact", wrongResult, "", "AddsWhileShardsChange"},
	{planted.AddRepeatedOnLatest, 10, "a retry is told the same", wrongResult + "|reaches a caller|is in no log", "", "AddsWhileShardsChange"},
	{planted.AddDropsLease, 10, "a counter keeps its lease", wrongResult, "", "AddsWhileShardsChange"},
	{planted.AddAttachesKey, 30, "no key outlives its lease", "outlives its lease|does not delete it|" + wrongResult, "has wrong versions", "AddsWhileShardsChange"},
	{planted.FailedAddKeepsWrites, 10, failedAddWritesNothing, wrongResult, "", "AddsWhileShardsChange"},
	{planted.FailedAddOfPartIgnored, 10, failedAddWritesNothing, wrongOutcome, "", "AddsWhileShardsChange"},
	{planted.PartWritesBesideFailedAdd, 10, failedAddWritesNothing, wrongOutcome, "", "AddsWhileShardsChange"},
	{planted.AddFailsInIdleList, 10, "only the chosen list counts", wrongOutcome, "", "AddsWhileShardsChange"},
	{planted.LargeRetryOmitsFailedAdd, 10, "a retry is told the same", "a retry is not told", "", "FailedAddLosesItsLeader"},
	{planted.GuardIgnoresEarlierWrite, 20, "a compare holds where its write lands", wrongResult + "|has wrong versions", "", "GuardsOfFewKeys"},
	{planted.FailureAtLastRevision, 20, "a failed compare is in real-time order", "do not follow real time|" + wrongResult, "", ""},
	{planted.PreviousKeptOverEntries, 20, "a compare holds where its write lands", wrongResult + "|has wrong versions", "", ""},
	{planted.PreviousInSpiteOfFlight, 5, "a compare holds where its write lands", wrongResult + "|has wrong versions", wrongCount, "BatchesOverlap"},
	{planted.LowestOfNewestFlight, 5, "a watch misses nothing", wrongEvents + "|contradicts the logs|missed a write", "", "BatchesOverlap"},
	{planted.RevisionOfReadBelieved, 3, "a read at R repeats", "revision 9223372036854775807|contradicts the logs", "", "FollowersRead"},
	{planted.ClosureBeforeItsEntries, 3, "a read at R repeats", "contradicts the logs|missed a write|" + wrongCount, "", "FollowersRead"},
	{planted.ClosureAboveParts, 3, "a read at R repeats", "contradicts the logs|missed a write|" + wrongCount, "", "FollowersRead"},
	{planted.ClosureForKeysOfParts, 3, "a read at R repeats", "contradicts the logs|missed a write|" + wrongCount, "", "FollowersRead"},
	{planted.OwnWritesForgotten, 3, "a read is as fresh as promised", "a read is too old", "", "OwnWritesOnALaggingNode"},
	{planted.StartOfOwnWritesIgnored, 3, "a read is as fresh as promised", "a read is too old", "", "OwnWritesOnALaggingNode"},
	{planted.StaleOnLaggingReplica, 3, "a read is as fresh as promised", "a read is too old", "", "StaleOnAReturningNode"},
	{planted.ClosureDuringWrites, 3, "a read at R repeats", "contradicts the logs|missed a write|" + wrongCount, "", "FollowersRead"},
	{planted.LeaseEndNotNoted, 1, "no key outlives its lease", "outlives its lease", "", "SharedLeaseEnds"},
	{planted.EarlierLeaseEndsForgotten, 1, "no key outlives its lease", "outlives its lease", "", "SharedLeaseEnds"},
	{planted.LeaseAtStart, 20, "no key outlives its lease", "outlives its lease", "", "LeasesEndUnderLoad"},
	{planted.StaleScan, 20, "no key outlives its lease", "outlives its lease", "", "LeasesEndUnderLoad"},
	{planted.BlindDelete, 5, "a lease deletes only its own keys", "was never written|" + wrongResult, "", "LeasesEndUnderLoad"},
	{planted.ClosedWithoutConfirming, 3, "a watch misses nothing", wrongEvents, "", "DeposedLeaderClosesNothing"},
	{planted.ClosedDuringWrites, 10, "a closure misses nothing", wrongEvents + "|a read at a revision contradicts", "", "WatchesResumeUnderLoad"},
	{planted.ClosedInSpiteOfParts, 10, "a watch misses nothing", wrongEvents, "", "WatchesResumeUnderLoad"},
	{planted.WatchStartNotAwaited, 3, "a watch and a later read miss nothing", "is in neither", "", "WatchThenRead"},
	{planted.StuckWriteOvertaken, 3, "a watch and a later read miss nothing", "is in neither", "", "WatchWithoutShards"},
	{planted.WatchOpensAtNewest, 3, "a watch and a later read miss nothing", "is in neither", "", "WatchWithoutShards"},
	{planted.QuietWatchCompacted, 1, "no watch notices a merge", "a quiet watch has ended", "", "QuietWatchAcrossMerge"},
	{planted.ClosedAfterSplit, 10, "a watch misses nothing", wrongEvents + "|it lacks", "", "WatchesResumeUnderLoad"},
	{planted.SettledWithoutLease, 5, "a watch misses nothing", wrongEvents, "", "UnsupportedLeaderClosesNothing"},
	{planted.SettledInSpiteOfWrites, 10, "a watch misses nothing", wrongEvents, "", "DenseWatches"},
	{planted.SettledInSpiteOfParts, 10, "a watch misses nothing", wrongEvents, "", "DenseWatches"},
	{planted.TransactionTakenAsExclusive, 10, "a watch misses nothing", wrongEvents, "", "DenseWatches"},
	{planted.FallbackSkipsEvents, 3, "a watch misses nothing", wrongEvents, "", "WatchOnStalledFollower"},
	{planted.FrameOvertakesHeld, 3, "a watch misses nothing", wrongEvents, "", "WatchOnStalledFollower"},
	{planted.BundleKeepsStalled, 10, "a watch misses nothing", wrongEvents, "", "DenseWatches"},
	{planted.UnclosedEventsKept, 10, "a watch gets nothing twice", wrongEvents, "", "WatchesResumeUnderLoad"},
	{planted.EarlierAttemptHeard, 10, "a watch misses nothing", wrongEvents, "", "WatchesResumeUnderLoad"},
	{planted.FailedAttemptHeard, 10, "a watch misses nothing", wrongEvents, "", "WatchesResumeUnderLoad"},
	{planted.SplitKeepsCutSegment, 10, "a count equals a walk", wrongCount, "", "CountsUnderLoad"},
	{planted.LatePartNotCounted, 10, "a count equals a walk", wrongCount, "", "CountsUnderLoad"},
	{planted.SnapshotKeepsCounts, 10, "a count equals a walk", wrongCount, "", "CountsUnderLoad"},
	{planted.BuildForgetsChanges, 10, "a count equals a walk", wrongCount, "", "CountsUnderLoad"},
	{planted.PinIgnoresZones, 2, "a pin costs no safety", "less safe", "", "PinHolds"},
	{planted.PinBlocksRepair, 1, "a pin costs no safety", "a dead node is replaced", "", "PinnedNodeLeaves"},
	{planted.PinBlocksDrain, 1, "a pin costs no safety", "a drained node leads nothing", "", "PinnedNodeLeaves"},
	{planted.PinnedLeaderBalanced, 2, "placement comes to rest", "comes to rest|the pin is met", "", "PinHolds"},
	{planted.PinBoundaryMerged, 1, "placement comes to rest", "the boundary of a pin was merged", "", "PinHolds"},
	{planted.PinUnchecked, 1, "a pin by locality binds", "outside its pinned locality", "", "PinBinds"},
	{planted.FullByEstimate, 5, "only counts fill a prefix", "a prefix is full with", "", "QuotaAcrossSplit"},
	{planted.ChildNotRestoring, 1, "nothing is served half restored", "rows are refused|" + wrongResult, "", "SplitWhileRestoring"},
	{planted.RestoreAfterEnd, 1, "no row follows the end of a restore", "after the end of its restore", "", "EarlyClient"},
	{planted.ThresholdAtRestored, 1, "old revisions are compacted", "can be read from", "", "OldWatcherIsTold"},
	{planted.ReadsTrustClock, 10, "histories are linearizable", wrongResult, "", "FaultyClocks"},
	{planted.FeedTrustsClock, 20, "a watch misses nothing", wrongEvents, "", "FaultyClocks"},
	{planted.OracleTrustsClock, 10, "revisions follow real time", wrongOrder, "", "FaultyClocks"},
	{planted.LessorTrustsClock, 20, "an ended lease is not renewed", wrongRenewal, "", "FaultyClocks"},
	{planted.EarlierCallCounts, 10, "histories are linearizable", wrongByClock, "", "FaultyClocks"},
	{planted.LowerRevisionCounts, 20, "a read at R repeats", wrongByClock, "", "FaultyClocks"},
	{planted.OtherEpochCounts, 20, "histories are linearizable", wrongByClock, "", "FaultyClocks"},
	{planted.ForeignVoucherCounts, 5, "revisions follow real time", wrongByClock, "", "OldOracleIsAskedByOthers"},
	{planted.ArrivalBelowKnown, 5, "a watch misses nothing", wrongEvents, "", "ArrivalClosesShard"},
	{planted.ArrivalBelowSeen, 5, "no write takes effect twice", "took effect twice", "", "ArrivalKeepsShard"},
	{planted.ArrivalInNewTerm, 10, "a watch misses nothing", wrongEvents, "", "ArrivalRegainsShard"},
	{planted.ArrivalAfterMerge, 10, "a watch misses nothing", wrongEvents, "", "ArrivalAbsorbsShard"},
	{planted.ArrivalBeforeParts, 5, "a watch misses nothing", wrongEvents, "", "ArrivalKeepsShard"},
	{planted.ArrivalPartInNewTerm, 10, "a watch misses nothing", wrongEvents, "", "ArrivalTransacts"},
	{planted.ArrivalBeforeLastCall, 5, "revisions follow real time", wrongOrder, "", "OldOracleTransacts"},
	{planted.ArrivalOfFirstWrite, 5, "revisions follow real time", wrongOrder, "", "ArrivalKeepsShard"},
	{planted.StaleVoucherCounts, 5, "revisions follow real time", wrongOrder, "", "ArrivalKeepsShard"},
	{planted.ArrivalVouchedByClient, 5, "revisions follow real time", wrongOrder, "", "ArrivalKeepsShard"},
	{planted.MajorityFounds, 1, "there is one cluster", secondCluster, "", "TwoLostDisksFoundNoCluster"},
	{planted.ForcedCondemned, 1, "no cluster ends another", "has founded a second cluster", "", "ForcedBesideTheOldMajority"},
	{planted.LoneRefounds, 1, "there is one cluster", secondCluster, "", "LoneFounderLosesItsDisk"},
	{planted.FounderServesAlone, 1, "the list claims no more than shards have", "is listed as a voter", "",
		"FounderLosesItsDiskWhenReady"},
	{planted.IDReused, 1, "an ID runs once", "has got the ID|restarted with|copied store", "", "LoneFounderLosesItsDisk"},
	{planted.PromotedEarly, 3, "the list claims no more than shards have", "is listed as a voter", "", "MembersGrowAndShrink"},
	{planted.UnlistedEarly, 3, "the list claims no more than shards have", "is unlisted while", "", "MembersGrowAndShrink"},
	{planted.FiveMembersThreeVoters, 1, "the list claims no more than shards have", "is listed as a voter", "",
		"FiveMembersSurviveTheLossOfTwo"},
	{planted.SentBeforeGate, 1, "nothing new before it is active", tooNew, "", "RollForwardAndBack"},
	{planted.ClientPassesGate, 1, "nothing new before it is active", tooNew, "", "OldLeaderNewFollowers"},
	{planted.ApplyReadsGate, 3, "replicas are equal", "differs at index", "", "LeaderLostBetweenPhases"},
	{planted.NewDescriptorToClient, 1, "old clients keep working", "cannot decode|does not decode", "", "OldClientAfterFinalize"},
	{planted.ReportBeforeSync, 1, "all stores are raised first", "before the store of|opens the store", "", "CrashBeforeRatchet"},
	{planted.ActivateAfterCheck, 1, "all stores are raised first", "without a report of", "", "GoesBackDuringFinalize"},
	{planted.MembersNotReread, 5, "all stores are raised first", "without a report of", "", "OldNodeJoinsDuringFinalize"},
	{planted.OldPeerKept, 3, "older nodes are refused", "excludes the other", "", "OldNodeJoinsDuringFinalize"},
	{planted.OldStoreAccepted, 1, "older nodes are refused", "the image is raised", "", "OldDiskImageReturns"},
	{planted.RecoveryLowersVersion, 1, "no version falls", "until the record is back", "", "RecoverOlderRecord"},
	{planted.JoinerAtNewest, 1, "every node can go back", "is raised to", "", "MixedFounders"},
	{planted.OldStoreAdmitted, 1, "no vote of a store that went back", "went back in time", "", "DiskGoesBackAfterFinalize"},
	{planted.DamageServed, 1, "known damage is contained", "serves damaged data", "differs from its leader's", "DamageStaysWithheld"},
	{planted.DamageLeads, 1, "known damage is contained", "leads with damaged data", "differs from its leader's", "DamageStaysWithheld"},
	{planted.DamageForgotten, 1, "known damage is contained", "serves damaged data", "differs from its leader's", "DamageStaysWithheld"},
	{planted.DamageCopied, 1, "known damage is contained", "disputed data is copied", "differs from its leader's", "DamageWithoutMajority"},
	{planted.LeaderAlwaysRight, 1, "known damage is contained", "without a majority|is not disputed", "differs from its leader's", "DamageWithoutMajority"},
	{planted.HoldUnbounded, 1, "a backup holds history for a bounded time", "the hold does not run out", "", holdRunsOut},
	{planted.RevokedRootWrites, 1, "only root changes the policy", "its caller is not root", "", "RevokedRootWrites"},
	{planted.GroupSeesOldPolicy, 1, "only root changes the policy", "its caller is not root", "", "ChangesShareACommit"},
	{planted.LeaseFromAnswer, 1, "a revocation holds on every node", oldPolicy, "", "RevokeWithNodePaused"},
	{planted.StaleServes, 1, "a revocation holds on every node", oldPolicy, "", "RevokeWithNodeCutOff"},
	{planted.ReturnsEarly, 1, "a revocation holds on every node", oldPolicy, "", "RevokeWithNodeCutOff"},
	{planted.PolicyUnheard, 1, needsNoClock, deletedUserWrites, "", "RevokeWithClockAhead"},
	{planted.PolicyNotOnTransport, 1, needsNoClock, deletedUserWrites, "", "RevokeWithClockAhead"},
	{planted.StreamWriteUnchecked, 1, needsNoClock, deletedUserWrites, "", "RevokeWithClockAhead"},
	{planted.PolicyNotOnStreams, 1, needsNoClock, "a deleted user has", "", "RevokeWithNodeFrozen"},
	{planted.ServesDespiteNews, 1, needsNoClock, "a deleted user has read", "", "RevokeWithNodeFrozen"},
	{planted.OutdatedProposed, 1, needsNoClock, deletedUserWrites, "", "RevokeWithNodeFrozen"},
	{planted.OutdatedLeaseChange, 1, needsNoClock, deletedUserWrites, "", "RevokeWithNodeFrozen"},
	{planted.RetryUnchecked, 1, needsNoClock, deletedUserWrites, "", "RevokeWithNodeFrozen"},
	{planted.RecordStaysBehind, 1, "no node stays stale", "wait for a record that is lost", "", "RecordFallsBehind"},
	{planted.EnableSkipsNode, 1, "authentication is on at every node", "serves with authentication off", "", "EnableWithNodeDown"},
	{planted.RecoverOpens, 1, "authentication is on at every node", "has switched authentication off", "", "RecoverKeepsPolicy"},
	{planted.EmptyServes, 3, "a standby serves no client", "and serves a", "", "StandbyFounded"},
	{planted.StagedBlindly, 3, "a standby equals its source", wrongCopy, "", "StandbyHasTwoProcesses"},
	{planted.OpenRevisionApplied, 3, "a loss leaves one revision", wrongCopy, "", "StandbyAcceptsLoss"},
	{planted.PieceOvertakes, 3, "a standby equals its source", wrongCopy, "", "StandbyMidReplay"},
	{planted.ChildForgetsRole, 3, "a standby serves no client", "and serves a", "GC threshold", "StandbyMidReplay"},
	{planted.MergedWhileFollowing, 3, "a promotion reaches all shards", "is left behind", "", "StandbyMergeInPromotion"},
	{planted.NewestFromShard, 3, "a standby equals its source", wrongCopy, "", "StandbyMidReplay"},
	{planted.PromotedMidPiece, 3, "a loss leaves one revision", wrongCopy, "", "StandbyLossMidReplay"},
	{planted.NoJump, 3, "old revisions are compacted", "an old watcher", "", "StandbyAcceptsLoss"},
	{planted.ReadInGap, 3, "a standby equals its source", wrongCopy, "", "StandbyCrossesGap"},
	{planted.PartialCopyRead, 3, "a standby equals its source", wrongCopy, "", "StandbyMidCopy"},
	{planted.OldRoleReturns, 3, "a promotion reaches all shards", "is left behind", "", "StandbyMergeInPromotion"},
	{planted.LaterFenceLifted, 3, "one cluster takes writes", "and serves a", "", "StandbyAndBack"},
	{planted.StandbyNamesNewest, 3, "a standby serves no client", "serves a stale read", "", "StandbyWithALaggingNode"},
	{planted.StagedOnFullDisk, 3, "a full disk keeps its reserve", "takes pieces", "", "StandbyOnFullDisks"},
}

var onlyFlag = flag.String("sim.only", "", "plant only bugs whose names contain this")

// leaseTests covers the rules of leases, which need clocks that differ and idle shards.
const leaseTests = "raftgroup's tests cover it"

// These cover the rules of transactions over several shards, each with a scenario of its own.
const (
	machineTests = "replica/machine's tests cover it"
	replicaTests = "replica's tests cover it"
)

const clientTests = "no simulated client uses package client; its tests cover it"

const nativeRightsTests = "simulated clients have all rights; replica's tests cover it"

// pendingBugs are bugs that a simulation cannot find, with the reason.
var pendingBugs = map[planted.Bug]string{
	planted.HighestSnapshot:             clientTests,
	planted.MissingNotReread:            clientTests,
	planted.CachedReadUnchecked:         clientTests,
	planted.AddHidesValue:               clientTests,
	planted.OneQueue:                    clientTests,
	planted.WaitToDeadline:              clientTests,
	planted.OutdatedHandover:            clientTests,
	planted.EndlessHandovers:            clientTests,
	planted.FailedKeyBeforeGate:         clientTests,
	planted.PrefixInNamespace:           clientTests,
	planted.EndlessSharedWait:           clientTests,
	planted.UnexplainedWait:             clientTests,
	planted.SentAfterTimeout:            clientTests,
	planted.InnerCallsReported:          clientTests,
	planted.CommitAfterAbort:            "it needs an exact order of steps; package shard's tests cover it",
	planted.ThawAnyMerge:                "likewise",
	planted.ThawNoFence:                 "likewise",
	planted.MoveWhileOpen:               "likewise",
	planted.MoveWhileFrozen:             "likewise",
	planted.VersionNotMax:               "likewise",
	planted.AbsorbedBySpan:              "likewise",
	planted.JournalBeforeGate:           "it needs a crash at an exact step; the tests of storage and raftgroup cover it",
	planted.JournalUnbounded:            "likewise",
	planted.JournalDeletedEarly:         "likewise",
	planted.JournalNotVoided:            "likewise",
	planted.JournalLosesAnchor:          "likewise",
	planted.JournalLosesProgress:        "likewise",
	planted.JournalEvicted:              "likewise",
	planted.JournalTakesAnyState:        "likewise",
	planted.JournalNotInView:            "likewise",
	planted.JournalNotLeft:              "likewise",
	planted.JournalReleased:             "likewise",
	planted.FrozenWrites:                "it needs an exact order of steps; replica/machine's tests cover it",
	planted.LastNotMax:                  "likewise",
	planted.SecondShareDropped:          "likewise",
	planted.RecentKept:                  "likewise",
	planted.DryRunOfOldState:            "likewise",
	planted.DryRunKept:                  "likewise",
	planted.DryRunReadsStaleCache:       "likewise",
	planted.DryRunLeavesStaleCache:      "likewise",
	planted.CompareByPartialLog:         "it needs an exact order of steps; storage's tests cover it",
	planted.HeaderUnsynced:              "it needs raw files; the tests of storage, encryption and spool cover it",
	planted.SaltReused:                  "likewise",
	planted.ZerosEncrypted:              "likewise",
	planted.EncryptedInPlace:            "likewise",
	planted.ReuseNotUndone:              "likewise",
	planted.SpoolPlain:                  "likewise",
	planted.RenamedUnsynced:             "likewise",
	planted.CopyForgotten:               "likewise",
	planted.FrozenReads:                 "it needs an exact order of steps; replica's tests cover it",
	planted.MajorityReady:               "likewise",
	planted.ReadyUnsynced:               "likewise",
	planted.ReadyAnyFreeze:              "likewise",
	planted.ReadyWithoutLeft:            "likewise",
	planted.ReadyDuringSnapshot:         "likewise",
	planted.ThawByTimeout:               "likewise",
	planted.SpansOverlap:                "it needs an exact order of steps; router's tests cover it",
	planted.EarlierIncarnationCounts:    "an earlier process had other epochs; raftgroup/rollcall's tests cover it",
	planted.PinnedErased:                "raftgroup's tests cover it",
	planted.AbsorbedDeletesData:         "likewise",
	planted.PinnedInstalls:              "replica's tests cover it",
	planted.NoTakeOver:                  "likewise",
	planted.DescriptorNotRechecked:      "a read is one step of a run; replica's tests cover it",
	planted.HoldAfterAdvance:            "replica/internal/feed's tests cover it",
	planted.FloorNotRaised:              "likewise",
	planted.EndedWithoutClosing:         "likewise",
	planted.OpenStartConfirmed:          "likewise",
	planted.ExclusiveBeyondSpan:         "likewise",
	planted.FragmentRepeated:            "router's tests cover it",
	planted.SweepAborted:                "it takes a late answer at an exact step; replica's tests cover it",
	planted.CursorIgnored:               "likewise",
	planted.FreedBeforeStep:             "likewise",
	planted.WaitRestarted:               "likewise",
	planted.LeasedKeyFree:               "likewise",
	planted.ForeignRevoke:               "runs have no users of leases; replica/lessor's tests cover it",
	planted.LeaseKeysUnchecked:          "likewise",
	planted.LeaseEndsInRestore:          "runs import no leases; replica/lessor's tests cover it",
	planted.CandidatesRemembered:        "replica/lessor's tests cover it",
	planted.CandidateReadEarly:          "likewise",
	planted.GrantCoverForgotten:         "likewise",
	planted.DirectoryNotCleaned:         "placement/driver's tests cover it",
	planted.PinFillsDisk:                "placement's tests cover it",
	planted.PinRepairedOutside:          "leaders refuse such learners; placement/driver's tests cover it",
	planted.GatewayAsNode:               "runs have no HTTP; server's tests cover it",
	planted.CrossSitePut:                "runs have no HTTP; rpc/httpport's tests cover it",
	planted.ReboundHost:                 "likewise",
	planted.AnyPrivilegeSuffices:        "runs have no gate; package server's tests cover it",
	planted.NodeHasPrivileges:           "runs have no gate; package server's tests cover it",
	planted.ErrorShowsKeys:              "runs have no gate; package server's tests cover it",
	planted.FindingsShared:              "runs have no gate; package server's tests cover it",
	planted.KeyAsHTML:                   "runs have no HTTP; admin/console's tests cover it",
	planted.OpenEndAsKey:                "runs do not have etcd's API; etcdapi's tests cover it",
	planted.EtcdPrevKV:                  "likewise",
	planted.EtcdNestedTxn:               "likewise",
	planted.LockUnchecked:               "likewise",
	planted.ChargedBeforeCheck:          "runs have no rates; package server's tests cover it",
	planted.ApplyGrantsToLeaver:         "runs apply no file; package clusterconfig's tests cover it",
	planted.ApplyGrantsOldRole:          "runs apply no file; package clusterconfig's tests cover it",
	planted.ApplyLocksOutCaller:         "runs apply no file; package clusterconfig's tests cover it",
	planted.RestrictionIgnored:          "runs have no flags; package dropin's tests cover it",
	planted.NoDecoy:                     "likewise",
	planted.IntentForgotten:             "likewise",
	planted.WALIgnored:                  "runs have no files of etcd; package server's tests cover it",
	planted.ForcedAgain:                 "likewise",
	planted.ServedBeforeFence:           "likewise",
	planted.PeerOnEtcdPort:              "runs have no ports; package server's tests cover it",
	planted.ClientAsNode:                "likewise",
	planted.OpenPeerPort:                "likewise",
	planted.ForeignRole:                 "likewise",
	planted.DisableOpens:                "likewise",
	planted.RoleByHeader:                "runs have no ports; package authn's tests cover it",
	planted.WatchSurvives:               "likewise",
	planted.TokenOutlivesPassword:       "likewise",
	planted.CacheBeforeBucket:           "likewise",
	planted.RevocationUnread:            "runs have no certificates; package authn's tests cover it",
	planted.RevokedWrite:                "likewise",
	planted.CutUnclosed:                 "runs have no backups; backup's tests cover it",
	planted.ClockReadFirst:              "likewise",
	planted.RangeAtLatest:               "likewise",
	planted.GapSkipped:                  "likewise",
	planted.RecoveryUnnoticed:           "likewise",
	planted.ResumeAtHighest:             "likewise",
	planted.LeaseBeforeDeletes:          "runs have a simpler process; standby's tests cover it",
	planted.LagFromHeartbeat:            "likewise",
	planted.CompactionSkipped:           "likewise",
	planted.WipedSourceFollowed:         "likewise",
	planted.UnfencedFirst:               "likewise",
	planted.AllUnavailable:              "etcdapi's tests cover it",
	planted.StreamsAsLearner:            "likewise",
	planted.RefusedAfterEffect:          "likewise",
	planted.EndedEarly:                  "runs have no restoring process; migrate/bulkload's tests cover it",
	planted.UndoOverwrites:              "runs have no restoring process; backup/restore's tests cover it",
	planted.SharedName:                  "runs have no backups; backup/repository's tests cover it",
	planted.RestoreInsideCopy:           "likewise",
	planted.ForeignCluster:              "likewise",
	planted.ExpireToEnd:                 "likewise",
	planted.LeaseSinceListing:           "likewise",
	planted.ChildIDNotReserved:          "a round is one step of a run, and a node has one worker; raftgroup's tests cover it",
	planted.ChildSpanNotReserved:        "from one round to the next; replica's tests cover it",
	planted.SystemScan:                  nativeRightsTests,
	planted.FenceOmitsFailedAdd:         machineTests,
	planted.AddUnread:                   nativeRightsTests,
	planted.DeleteRangeUnread:           nativeRightsTests,
	planted.ElseUnchecked:               nativeRightsTests,
	planted.SessionTaken:                nativeRightsTests,
	planted.SessionOfUserTaken:          nativeRightsTests,
	planted.SupportCountedFromAnswer:    leaseTests,
	planted.NoMarginForDrift:            leaseTests,
	planted.RefusalEndsLease:            leaseTests,
	planted.TimeoutEndsLease:            leaseTests,
	planted.LeaseShortened:              leaseTests,
	planted.LeaseAboveDuration:          leaseTests,
	planted.ReadsRelyOnSupport:          leaseTests,
	planted.SupportedLeaderReads:        leaseTests,
	planted.SupportedLeaderSettled:      leaseTests,
	planted.LeaseCountedFromAnswer:      leaseTests,
	planted.SuspectedAlone:              leaseTests,
	planted.SuspectedInOutage:           leaseTests,
	planted.ImpatientLeader:             leaseTests,
	planted.EndedEpochExtended:          leaseTests,
	planted.NoSilenceAfterStart:         leaseTests,
	planted.VoteInSpiteOfPromise:        leaseTests,
	planted.LeaseByOneHalf:              leaseTests,
	planted.SettledWithUnappliedEntries: leaseTests,
	planted.LeaseAfterTransfer:          leaseTests,
	planted.NoTermAfterTransfer:         leaseTests,
	planted.NoRelease:                   leaseTests,
	planted.FollowerSleepsUnsupported:   leaseTests,
	planted.SleepWithoutRound:           leaseTests,
	planted.SleeperNeverAsks:            leaseTests,
	planted.ClockAdvancedLate:           leaseTests,
	planted.ClockCountsStall:            leaseTests,
	planted.OwedAnswerIgnored:           leaseTests,
	planted.LastEntryWaits:              leaseTests,
	planted.RoundCommitsUnheld:          leaseTests,
	planted.BusyReplicaForgotten:        "it needs 500 replicas; the tests of package closed cover it",
	planted.ClockStopsInPause:           leaseTests,
	planted.EpochsNumberedAnew:          leaseTests,
	planted.EarlierIncarnationHeard:     leaseTests,
	planted.LearnerKeepsNoPromise:       leaseTests,
	planted.AnswerStampedLate:           leaseTests,
	planted.EarlierReleaseTaken:         leaseTests,
	planted.LaterEntryIgnored:           leaseTests,
	planted.ReadWithoutCommitIndex:      leaseTests,
	planted.ReleasedOnce:                leaseTests,
	planted.LeadershipNotedByTick:       leaseTests,
	planted.StoppedLeaderKeepsPromises:  leaseTests,
	planted.NewEpochUnnoticed:           leaseTests,
	planted.ReturnOfSupportUnnoticed:    leaseTests,
	planted.LeaderNotForgotten:          leaseTests,
	planted.NobodyStands:                leaseTests,
	planted.ReadAtRevisionNotConfirmed:  "the leader must be deposed just while a read waits for a write; replica's tests cover it",
	planted.ResolveOfReadsForgotten:     machineTests,
	planted.DecideIgnoresParts:          machineTests,
	planted.FenceIgnored:                machineTests,
	planted.FenceNotCopied:              machineTests,
	planted.NoMarkerForDecision:         machineTests,
	planted.DecideWithoutLookup:         machineTests,
	planted.PrepareWithoutLookup:        machineTests,
	planted.PrepareEvaluatedAnew:        machineTests,
	planted.SplitWithParts:              machineTests,
	planted.SplitWithDecisions:          machineTests,
	planted.GCThresholdPassesParts:      machineTests,
	planted.ClosedDuringAllocation:      replicaTests,
	planted.DecisionForgottenEarly:      replicaTests,
	planted.PartsEndedUndetermined:      replicaTests,
	planted.AttemptIDKept:               replicaTests,
	planted.ReadsAtRevisionIgnoreParts:  replicaTests,
	planted.FollowersIgnoreParts:        replicaTests,
	planted.PartsNotedAfterView:         replicaTests,
	planted.ScanWaitsForPageOnly:        replicaTests,
	planted.DigestPassesParts:           replicaTests,
	planted.RetryScreened:               replicaTests,
	planted.RetryGuardedByLeader:        replicaTests,
	planted.SharedNearOverflow:          replicaTests,
	planted.PassedDecisionStays:         replicaTests,
	planted.OracleNotConfirmed:          replicaTests,
	planted.RevisionChosenEarly:         replicaTests,
	planted.ReservationsInARow:          replicaTests,
	planted.ReaderReserves:              replicaTests,
	planted.NobodyGivesWay:              replicaTests,
	planted.CountsSavedLater:            replicaTests,
	planted.CountsLoadedLate:            replicaTests,
	planted.CountRecordsKept:            replicaTests,
	planted.CountsBeyondSpan:            replicaTests,
	planted.CountFloorKept:              replicaTests,
	planted.CountChecksumIgnored:        replicaTests,
}

func plant(bug string) { planted.Choose(planted.Bug(bug)) }

// runPlanted prints which check found each bug, as soon as it has. The last line is the summary.
func runPlanted() int {
	found, remembered := make(map[int]uint64), readRememberedSeeds()
	var tasks []func(func(*job) result)
	var mu sync.Mutex
	for i := range plantedBugs {
		if !strings.Contains(string(plantedBugs[i].bug), *onlyFlag) {
			continue
		}
		tasks = append(tasks, func(run func(*job) result) {
			row, seed := catch(i, remembered.order(i), run)
			mu.Lock()
			defer mu.Unlock()
			fmt.Println(row)
			if seed != 0 {
				found[i] = seed
			}
		})
	}
	fmt.Printf("%-50s %-21s  %-36s  %s\n", "bug", "seed   tries      CPU", "invariant", "violation")
	inParallel(*procsFlag, tasks)
	for _, b := range planted.Bugs() {
		if why := pendingBugs[b]; why != "" {
			fmt.Printf("%-50s elsewhere              %s\n", b, why)
		}
	}
	if *rememberFlag != "" {
		if err := remembered.write(*rememberFlag, found); err != nil {
			fmt.Fprintln(os.Stderr, "sim:", err)
			return 1
		}
	}
	verdict, code := "ok", 0
	if len(found) < len(tasks) || len(plantedBugs)+len(pendingBugs) < len(planted.Bugs()) {
		verdict, code = "FAILED", 1
	}
	fmt.Printf("sim-planted: bugs=%d caught=%d %s\n", len(tasks), len(found), verdict)
	return code
}

// catch runs seeds until one finds a bug, and returns that seed, or 0.
func catch(i int, seeds []uint64, run func(*job) result) (row string, found uint64) {
	p := &plantedBugs[i]
	var cpuTime time.Duration
	for n, seed := range seeds {
		r := run(&job{Seed: seed, Bug: string(p.bug), Scenario: p.scenario, Ignore: p.ignore})
		cpuTime += r.CPUTime
		what := firstLine(r.Error)
		switch {
		case r.Error == "":
		case contains(what, p.message):
			return fmt.Sprintf("%-50s %4d %2d of %-3d %5.1fs  %-36s  %s", p.bug, seed, n+1, p.seeds, cpuTime.Seconds(), p.invariant, truncate(what, 110)), seed
		default:
			return fmt.Sprintf("%-50s FAILED      seed %d: found by a check other than %q: %s", p.bug, seed, p.message, truncate(what, 300)), 0
		}
	}
	return fmt.Sprintf("%-50s FAILED      %d seeds did not find it", p.bug, p.seeds), 0
}

// firstLine returns the message of an error without the history that follows it.
func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}
