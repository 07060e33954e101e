package planted

// Bug is the name of a planted bug: the rule that it breaks.
type Bug string

const (
	AckBeforeQuorum             Bug = "ack before quorum"
	NoFsyncBeforeAck            Bug = "no fsync before ack"
	VoteBeforeEarlierSync       Bug = "vote leaves before an earlier one is synced"
	StateApartFromData          Bug = "replicated state not in the batch of its data"
	EpochNotChecked             Bug = "epoch not checked at apply"
	DescriptorNotRechecked      Bug = "descriptor not re-checked after the view is opened"
	ReadBeforeOwnTerm           Bug = "read before this term's first entry is applied"
	UninitializedReplicaAppends Bug = "uninitialized replica appends to an empty log"
	ReadDuringInstall           Bug = "read during an install"
	RetryWithoutLookup          Bug = "retry without lookup"
	RevisionAllocatedAhead      Bug = "revision allocated ahead"
	AllocateWithoutConfirming   Bug = "revision allocated without confirming leadership"
	UpperBoundNotApplied        Bug = "upper bound advanced from a value that is not applied"
	ReadFromViewBelow           Bug = "read at R from a view below R"
	ReadAtRevisionSkipsWrites   Bug = "read at R does not wait for writes"
	ReadAtRevisionNotConfirmed  Bug = "read at R not confirmed after it has waited"
	ReadAtRevisionNotKnown      Bug = "read at R confirmed before R was known"
	ReadIndexBySuccessor        Bug = "ReadIndex confirmed by a successor"
	GCThresholdIgnoredByReads   Bug = "GC threshold ignored by reads"
	StaleStreamNotDropped       Bug = "stale stream's queue not dropped"
	StaleRevisionApplied        Bug = "revision that is not larger is applied"
	ProposedInLaterTerm         Bug = "proposed in a later term than the allocation's"
	TombstoneCollectedFirst     Bug = "tombstone collected before what it shadows"
	NoMarkerForNoOp             Bug = "no marker for an operation that changed nothing"
	LeaseAtStart                Bug = "lease-at-start: lease checked before the allocation"
	BlindDelete                 Bug = "blind-delete: key of an ended lease deleted unseen"
	TombstoneNotWritten         Bug = "tombstone not written"
	RemovalNotAnnounced         Bug = "removal not announced"
	VoterRemovedAtOnce          Bug = "voter removed without demotion"
	CommitNotTold               Bug = "votes do not tell what is committed"
	SplitOverwritesVote         Bug = "split overwrites term or vote"
	ChildBelowLastRevision      Bug = "child starts below the parent's last revision"
	GCThresholdNotCopied        Bug = "GC threshold not copied by a split"
	SplitIgnoresTombstone       Bug = "split ignores a replica tombstone or a later replica"
	ChildIDNotReserved          Bug = "child's ID not reserved"
	ChildSpanNotReserved        Bug = "child's span not reserved"
	SupportCountedFromAnswer    Bug = "support counted from the answer"
	NoMarginForDrift            Bug = "no margin for drift"
	EndedEpochExtended          Bug = "ended epoch extended"
	NoSilenceAfterStart         Bug = "no silence after a start"
	VoteInSpiteOfPromise        Bug = "vote in spite of a promise"
	LeaseByOneHalf              Bug = "lease by one half of a joint configuration"
	LeaseAfterTransfer          Bug = "lease after a transfer"
	NoTermAfterTransfer         Bug = "no new term after a failed transfer"
	NoRelease                   Bug = "no release"
	FollowerSleepsUnsupported   Bug = "follower sleeps without support"
	SleepWithoutRound           Bug = "sleep without a round"
	EndOfSupportUnnoticed       Bug = "end of support wakes nobody"
	SleeperNeverAsks            Bug = "who sleeps never asks"
	ClockStopsInPause           Bug = "clock stands still while paused"
	EpochsNumberedAnew          Bug = "epochs numbered anew after a start"
	EarlierIncarnationHeard     Bug = "earlier incarnation heard"
	LearnerKeepsNoPromise       Bug = "learner keeps no promise"
	AnswerStampedLate           Bug = "answer stamped when it leaves"
	EarlierReleaseTaken         Bug = "release of an earlier term taken"
	LaterEntryIgnored           Bug = "proof by a later entry ignored"
	ReadWithoutCommitIndex      Bug = "read without the commit index"
	ReleasedOnce                Bug = "released once"
	LeadershipNotedByTick       Bug = "leadership noted with a tick"
	StoppedLeaderKeepsPromises  Bug = "stopped leader releases nobody"
	NewEpochUnnoticed           Bug = "new epoch wakes nobody"
	ReturnOfSupportUnnoticed    Bug = "support that comes back wakes nobody"
	LeaderNotForgotten          Bug = "leader not forgotten"
	NobodyStands                Bug = "nobody stands when support ends"
	ResolveBelowLastRevision    Bug = "resolve does not advance the last revision"
	ResolveOfReadsForgotten     Bug = "resolve of a part that only reads does not advance it"
	PartReadsNotBlocked         Bug = "what a part has read may be written"
	PartsIgnoredAtApply         Bug = "parts checked by the leader, not at apply"
	DecideIgnoresParts          Bug = "decision ignores parts of others"
	FenceIgnored                Bug = "late decision after an abort"
	FenceNotCopied              Bug = "fence not copied by a split"
	DecisionForgottenEarly      Bug = "decision forgotten before all parts are resolved"
	NoMarkerForDecision         Bug = "decision leaves no marker at the anchor"
	DecideWithoutLookup         Bug = "decision does not look for an earlier one"
	PrepareWithoutLookup        Bug = "only the anchor is searched for an earlier attempt"
	PartsEndedUndetermined      Bug = "parts ended though a decision may exist"
	AttemptIDKept               Bug = "next attempt keeps the ID of the last"
	PrepareEvaluatedAnew        Bug = "repeated prepare is evaluated anew"
	ReadsIgnoreParts            Bug = "reads of the latest state ignore parts"
	ReadsAtRevisionIgnoreParts  Bug = "reads at a revision ignore parts"
	FollowersIgnoreParts        Bug = "followers ignore parts"
	PartsNotedAfterView         Bug = "parts noted after the view is opened"
	ScanWaitsForPageOnly        Bug = "scan waits for parts in its page only"
	SnapshotWithoutParts        Bug = "snapshot without parts"
	StaleScan                   Bug = "stale-scan: keys of a lease looked for too early"
	SplitWithParts              Bug = "shard with parts is split"
	SplitWithDecisions          Bug = "shard with decisions is split"
	GCThresholdPassesParts      Bug = "GC threshold passes a part"
	DigestPassesParts           Bug = "digest covers what a part may still write"
	NobodyGivesWay              Bug = "transactions wait for each other whatever their age"
)

// Bugs lists all names.
func Bugs() []Bug {
	return []Bug{AckBeforeQuorum, NoFsyncBeforeAck, VoteBeforeEarlierSync, StateApartFromData, EpochNotChecked, DescriptorNotRechecked,
		ReadBeforeOwnTerm, UninitializedReplicaAppends, ReadDuringInstall, RetryWithoutLookup, RevisionAllocatedAhead, AllocateWithoutConfirming, UpperBoundNotApplied, ReadFromViewBelow, ReadIndexBySuccessor,
		StaleScan, ReadAtRevisionSkipsWrites, ReadAtRevisionNotConfirmed, ReadAtRevisionNotKnown,
		GCThresholdIgnoredByReads, StaleStreamNotDropped, StaleRevisionApplied, ProposedInLaterTerm, TombstoneCollectedFirst, NoMarkerForNoOp,
		LeaseAtStart, BlindDelete,
		TombstoneNotWritten, RemovalNotAnnounced, VoterRemovedAtOnce, CommitNotTold,
		SplitOverwritesVote, ChildBelowLastRevision, GCThresholdNotCopied, SplitIgnoresTombstone, ChildIDNotReserved, ChildSpanNotReserved,
		SupportCountedFromAnswer, NoMarginForDrift, EndedEpochExtended, NoSilenceAfterStart, VoteInSpiteOfPromise, LeaseByOneHalf, LeaseAfterTransfer, NoTermAfterTransfer, NoRelease, FollowerSleepsUnsupported, SleepWithoutRound, EndOfSupportUnnoticed, SleeperNeverAsks,
		ClockStopsInPause, EpochsNumberedAnew, EarlierIncarnationHeard, LearnerKeepsNoPromise, AnswerStampedLate, EarlierReleaseTaken, LaterEntryIgnored, ReadWithoutCommitIndex,
		ReleasedOnce, LeadershipNotedByTick, StoppedLeaderKeepsPromises, NewEpochUnnoticed, ReturnOfSupportUnnoticed, LeaderNotForgotten, NobodyStands,
		ResolveBelowLastRevision, ResolveOfReadsForgotten, PartReadsNotBlocked, PartsIgnoredAtApply, DecideIgnoresParts, FenceIgnored, FenceNotCopied, DecisionForgottenEarly, NoMarkerForDecision, DecideWithoutLookup, PrepareWithoutLookup, PartsEndedUndetermined, AttemptIDKept, PrepareEvaluatedAnew, ReadsIgnoreParts, ReadsAtRevisionIgnoreParts, FollowersIgnoreParts, PartsNotedAfterView, ScanWaitsForPageOnly, SnapshotWithoutParts, SplitWithParts, SplitWithDecisions, GCThresholdPassesParts, DigestPassesParts, NobodyGivesWay}
}
