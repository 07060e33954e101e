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
	AppendBlocksNoScan          Bug = "append-unlocked: the part of an append blocks no scan"
	AppendStampedAtPrepare      Bug = "append-early: a part stamps its key with the revision of its prepare"
	AppendInEveryShare          Bug = "append-everywhere: each share of an append writes the key"
	AppendRepeated              Bug = "append-twice: a retry looks only at the start of an append's range"
	AddWraps                    Bug = "add-wraps: an overflow is not checked"
	AddRepeatedOnLatest         Bug = "add-retry: the sum is computed again on the latest state"
	AddDropsLease               Bug = "add-lease: a sum has no lease"
	AddAttachesKey              Bug = "add-attaches: a sum counts as a new put with the lease"
	FailedAddKeepsWrites        Bug = "add-partly: the writes before a failed add count"
	FailedAddOfPartIgnored      Bug = "add-elsewhere: the decision ignores a failure in another shard"
	PartWritesBesideFailedAdd   Bug = "add-part: a part writes although an add has failed"
	FenceOmitsFailedAdd         Bug = "add-fence: a shard that asks is not told of the failure"
	AddFailsInIdleList          Bug = "add-idle: an add fails in the list that is not chosen"
	LargeRetryOmitsFailedAdd    Bug = "add-large: the retry of a large batch is not told of the failure"
	AddUnread                   Bug = "add-rights: an add needs no read"
	RetryGuardedByLeader        Bug = "guard-retry: the leader evaluates a marked attempt"
	GuardIgnoresEarlierWrite    Bug = "guard-same-key: earlier write of the entry ignored"
	RetryScreened               Bug = "screen-retry: the leader screens a marked attempt"
	FailureAtLastRevision       Bug = "screen-stale: a compare is read at the shard's last revision"
	PreviousKeptOverEntries     Bug = "guard-stale: key not read again after an entry"
	PreviousInSpiteOfFlight     Bug = "flight-previous: key read while a batch is in flight"
	LowestOfNewestFlight        Bug = "flight-lowest: only the newest batch is awaited"
	RevisionOfReadBelieved      Bug = "believed: a user's revision is taken as allocated"
	ClosureBeforeItsEntries     Bug = "closure-early: kept before its index is applied"
	ClosureAboveParts           Bug = "closure-parts: made in spite of a part"
	OwnWritesForgotten          Bug = "age-own: a serializable read lacks its node's write"
	StartOfOwnWritesIgnored     Bug = "age-restart: a node has acknowledged nothing before its start"
	StaleOnLaggingReplica       Bug = "age-stale: a replica that lags serves stale reads"
	ClosureForKeysOfParts       Bug = "closure-held-keys: a follower serves the keys of its parts"
	ClosureDuringWrites         Bug = "closure-writes: made in spite of writes on their way"
	LeaseAtStart                Bug = "lease-at-start: checked before the allocation"
	LeaseEndNotNoted            Bug = "lease-end: not told to the oracle"
	CandidatesRemembered        Bug = "lease-candidates: a node remembers the lease"
	CandidateReadEarly          Bug = "lease-candidates: read before their puts have ended"
	GrantCoverForgotten         Bug = "lease-cover: a new leader assumes no keep-alive"
	EarlierLeaseEndsForgotten   Bug = "lease-end: those of earlier terms forgotten"
	ForeignRevoke               Bug = "foreign-revoke: the keys are not checked"
	LeaseKeysUnchecked          Bug = "lease-keys: listed without the right to read them"
	BlindDelete                 Bug = "blind-delete: whatever lease the key has now"
	ClosedWithoutConfirming     Bug = "lease-first: closed by an earlier confirmation"
	ClosedDuringAllocation      Bug = "no-draws: closed in spite of an open allocation"
	ClosedDuringWrites          Bug = "no-writes: closed in spite of writes on their way"
	ClosedInSpiteOfParts        Bug = "closed in spite of a part"
	ClosedAfterSplit            Bug = "closed for the span before a split"
	SettledWithoutLease         Bug = "closed without a turn and without a lease"
	SettledWithUnappliedEntries Bug = "closed without a turn in spite of a proposed split"
	SettledInSpiteOfWrites      Bug = "closed without a turn in spite of a write"
	SettledInSpiteOfParts       Bug = "closed without a turn in spite of a part"
	TransactionTakenAsExclusive Bug = "a transaction's event closes other shards"
	FallbackSkipsEvents         Bug = "a watch goes on without the events whose values its node's replica lacks"
	FrameOvertakesHeld          Bug = "a frame overtakes responses that wait for the node's replica"
	BundleKeepsStalled          Bug = "a bundle answers for a subscription that is behind"
	UnclosedEventsKept          Bug = "keep-buffer: events kept when resuming"
	EarlierAttemptHeard         Bug = "no-generation: earlier subscription heard"
	FailedAttemptHeard          Bug = "late-generation: heard until the next is sent"
	PinnedErased                Bug = "pinned-erased: a frozen replica is erased while its left neighbour may still absorb it"
	PinnedInstalls              Bug = "pinned-installs: such a replica accepts a snapshot"
	AbsorbedDeletesData         Bug = "absorbed-deletes-data: an absorbed replica is erased with its data"
	NoTakeOver                  Bug = "no-take-over: a snapshot from after a merge may not overlap the frozen replica"
	TakeOverLeaks               Bug = "take-over-leaks: such a snapshot leaves what the frozen replica has beyond its end"
	EraseBeforeInstall          Bug = "erase-before-install: the frozen replica is erased before such a snapshot is installed"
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
	RefusalEndsLease            Bug = "a refused connection ends a lease"
	TimeoutEndsLease            Bug = "the election timeout ends a lease"
	LeaseShortened              Bug = "a later request shortens a lease"
	LeaseAboveDuration          Bug = "a lease above the duration of support"
	ReadsRelyOnSupport          Bug = "reads rely on support beyond the lease"
	SupportedLeaderReads        Bug = "a supported leader reads without a lease"
	SupportedLeaderSettled      Bug = "a supported leader is settled without a lease"
	LeaseCountedFromAnswer      Bug = "a short lease counted from the answer"
	SuspectedAlone              Bug = "judge: one node suspects alone"
	SuspectedInOutage           Bug = "judge: suspicion in a common outage"
	ImpatientLeader             Bug = "judge: a leader ignores a long election timeout"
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
	RoundConfirmsReads          Bug = "sleep-reads: raft gets the answer to a round"
	SleeperNeverAsks            Bug = "who sleeps never asks"
	ClockAdvancedLate           Bug = "steady-clock: read before it is advanced"
	ClockCountsStall            Bug = "steady-stall: the clock passes its deadline"
	OwedAnswerIgnored           Bug = "steady-owed: no tick for a missing acknowledgement"
	LastEntryWaits              Bug = "steady-last: a heartbeat applies nothing"
	RoundCommitsUnheld          Bug = "steady-round: commits what a member lacks"
	BusyReplicaForgotten        Bug = "closure-busy: waits for the next pass"
	ClockStopsInPause           Bug = "clock stands still while paused"
	EpochsNumberedAnew          Bug = "epochs numbered anew after a start"
	EarlierIncarnationHeard     Bug = "earlier incarnation heard"
	LearnerKeepsNoPromise       Bug = "learner keeps no promise"
	AnswerStampedLate           Bug = "answer stamped when it leaves"
	EarlierReleaseTaken         Bug = "release of an earlier term taken"
	LaterEntryIgnored           Bug = "proof by a later entry ignored"
	ReadWithoutCommitIndex      Bug = "no-commit: read or close without the commit index"
	ReleasedOnce                Bug = "released once"
	LeadershipNotedByTick       Bug = "leadership noted with a tick"
	StoppedLeaderKeepsPromises  Bug = "stopped leader releases nobody"
	NewEpochUnnoticed           Bug = "new epoch wakes nobody"
	ReturnOfSupportUnnoticed    Bug = "support that comes back wakes nobody"
	LeaderNotForgotten          Bug = "leader not forgotten"
	NobodyStands                Bug = "nobody stands when support ends"
	NobodyResigns               Bug = "judge: nobody resigns"
	AllResign                   Bug = "judge: a common fault makes all resign"
	UnsupportedLeaderStays      Bug = "judge: a leader without support stays"
	NobodySlow                  Bug = "judge: nobody is found slow"
	SmallQuestions              Bug = "judge: a path by small packets"
	DialUnnoticed               Bug = "judge: a path by probes alone"
	AllSlow                     Bug = "judge: a common fault makes all slow"
	LaggardTakesOver            Bug = "judge: transfer to a follower that lags"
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
	PreparesOvertake            Bug = "fair-overtaken: prepares ignore the precedence of a write"
	PrecedenceNeverLapses       Bug = "fair-no-lapse: a write keeps its precedence behind a part without a quorum"
	ScanMeetsNewParts           Bug = "fair-scan: a scan waits for new parts in each try"
	RevisionChosenEarly         Bug = "fair-early: a read chooses its revision before its first parts have ended"
	ReservationsInARow          Bug = "reserve-in-a-row: a write also waits for reservations that follow its first"
	ReaderReserves              Bug = "reserve-reader: a user who may only read a key can reserve it"
	ValidatedEarly              Bug = "validation-early: a share is validated before the allocation"
	ValidatedOnce               Bug = "validation-once: a validation is not repeated for a new revision"
	ValidationPassesWrites      Bug = "validation-writes: a validation ignores the writes on their way"
	ValidationPassesParts       Bug = "validation-parts: a validation ignores parts"
	ReadPassesDecision          Bug = "validation-fence: reads ignore a validated decision"
	PassedDecisionStays         Bug = "validation-passed: a decision keeps a revision that a read has passed"
	OracleNotConfirmed          Bug = "validation-oracle: a validation takes a revision of a deposed oracle"
	LateShardValidated          Bug = "validation-late: a silent shard is validated again and again"
	SharedPartsEndInAnyOrder    Bug = "shared-order: parts that share a counter end in any order"
	SharedNearOverflow          Bug = "shared-overflow: parts share a counter that may overflow"
	SumOfSharedPrepare          Bug = "shared-sum: the caller gets the sum that a shared part has seen"
	NobodyGivesWay              Bug = "transactions wait for each other whatever their age"
	SweepAborted                Bug = "sweep-aborted: a late answer ends a sweep"
	CursorIgnored               Bug = "cursor-ignored: a repeated step is applied"
	FreedBeforeStep             Bug = "freed-before-step: keys are free once they are listed"
	WaitRestarted               Bug = "wait-restarted: each change of parts renews the time to wait"
	LeasedKeyFree               Bug = "leased-key-free: a key of an ending lease may be written"
	SplitKeepsCutSegment        Bug = "count: a split keeps the segment that it cuts"
	LatePartNotCounted          Bug = "count: a part below the last revision is not recorded"
	SnapshotKeepsCounts         Bug = "count: a snapshot leaves the index as it is"
	BuildForgetsChanges         Bug = "count: changes during a build are lost"
	CountsSavedLater            Bug = "count: the records follow the writes in a later batch"
	CountsLoadedLate            Bug = "count: the records are loaded after the first entries"
	CountRecordsKept            Bug = "count: a closed index leaves its records"
	CountsBeyondSpan            Bug = "count: a start loads the segment that a split has cut"
	CountFloorKept              Bug = "count: a loaded segment counts older revisions"
	CountChecksumIgnored        Bug = "count: a damaged record is believed"
	SharedName                  Bug = "shared-name: files of a backup have no random ID"
	RestoreInsideCopy           Bug = "restore-inside-copy: a range is above the revision"
	ForeignCluster              Bug = "foreign-cluster: it writes to another's repository"
	ExpireToEnd                 Bug = "expire-to-end: events during the copy are deleted"
	LeaseSinceListing           Bug = "lease-since-listing: only listed leases are known"
	GatewayAsNode               Bug = "gateway-as-node: JSON calls have the node's identity"
	CrossSitePut                Bug = "cross-site-put: the Origin is not checked"
	ReboundHost                 Bug = "rebound-host: a browser's Host is not checked"
	KeyAsHTML                   Bug = "key-as-html: the console makes HTML of text"
	AnyPrivilegeSuffices        Bug = "any-privilege-suffices: one privilege opens the calls of all"
	NodeHasPrivileges           Bug = "node-has-privileges: a node with a user's token changes the cluster"
	ErrorShowsKeys              Bug = "error-shows-keys: errors are not filtered for a user with a privilege"
	FindingsShared              Bug = "findings-shared: the console shows root's findings to a monitor"
	SystemScan                  Bug = "system-scan: clients read all system records"
	DeleteRangeUnread           Bug = "prev-kv: a native delete-range needs no read"
	ElseUnchecked               Bug = "nested-txn: a batch's second list is not checked"
	LeaseEndsInRestore          Bug = "lease-ends-in-restore: a new leader lets imported leases age"
	DamageServed                Bug = "damage-served: a replica in quarantine answers reads"
	DamageLeads                 Bug = "damage-leads: an outvoted replica serves once it is elected"
	DamageForgotten             Bug = "damage-forgotten: a restart ends a quarantine"
	DamageCopied                Bug = "damage-copied: a disputed leader sends snapshots"
	LeaderAlwaysRight           Bug = "leader-always-right: the leader's digest counts as a majority"
	HoldUnbounded               Bug = "hold-unbounded: a dead backup stops garbage collection"
	JournalBeforeGate           Bug = "journal-before-gate: an older binary would lose entries"
	JournalUnbounded            Bug = "journal-unbounded: entries are accepted above the budget"
	JournalDeletedEarly         Bug = "journal-deleted-early: a generation goes before its retirement ends"
	JournalNotVoided            Bug = "journal-not-voided: a crash brings back overwritten entries"
	JournalLosesAnchor          Bug = "journal-loses-anchor: a retirement does not repeat the anchor"
	JournalLosesProgress        Bug = "journal-loses-progress: a retirement does not repeat the progress"
	JournalEvicted              Bug = "journal-evicted: the cache evicts entries without a record"
	JournalTakesAnyState        Bug = "journal-takes-any-state: only the progress of a state is written"
	JournalNotInView            Bug = "journal-not-in-view: a snapshot has an older state than its data"
	JournalNotLeft              Bug = "journal-not-left: items outlive a snapshot or a removal"
	JournalReleased             Bug = "journal-released: a stopped replica drops entries without a record"
	FullByEstimate              Bug = "full-by-estimate: overwrites fill a quota"
	ChildNotRestoring           Bug = "child-not-restoring: a split's child serves"
	RestoreAfterEnd             Bug = "restore-after-end: late rows are written"
	ThresholdAtRestored         Bug = "threshold-at-R: old revisions can be read"
	CommitAfterAbort            Bug = "commit-after-abort: an aborted merge is committed"
	FrozenWrites                Bug = "frozen-writes: a frozen shard applies writes"
	FrozenReads                 Bug = "frozen-reads: a frozen shard serves reads"
	MoveWhileOpen               Bug = "move-while-open: left changes its members"
	MoveWhileFrozen             Bug = "move-while-frozen: right changes its members"
	MajorityReady               Bug = "majority-ready: not every node is waited for"
	ReadyUnsynced               Bug = "ready-unsynced: a crash takes the freeze back"
	ReadyAnyFreeze              Bug = "ready-any-freeze: frozen for an earlier merge"
	ReadyWithoutLeft            Bug = "ready-without-left: nothing pins right"
	ReadyDuringSnapshot         Bug = "ready-during-snapshot: right may be replaced"
	ThawByTimeout               Bug = "thaw-by-timeout: right thaws before the abort"
	ThawAnyMerge                Bug = "thaw-any-merge: a late thaw ends the next merge"
	ThawNoFence                 Bug = "thaw-no-fence: a late freeze takes effect"
	VersionNotMax               Bug = "version-not-max: right's version is ignored"
	LastNotMax                  Bug = "last-not-max: right's last revision is ignored"
	AbsorbedBySpan              Bug = "absorbed-by-span: a late parent absorbs its child"
	DirectoryNotCleaned         Bug = "no-sweep: absorbed shards stay in the directory"
	PinIgnoresZones             Bug = "pin-ignores-zones: a pin outweighs the survival of a zone"
	PinBlocksRepair             Bug = "pin-blocks-repair: only pinned nodes replace a dead one"
	PinBlocksDrain              Bug = "pin-blocks-drain: a pinned leader stays on a draining node"
	PinnedLeaderBalanced        Bug = "pinned-leader-balanced: balancing takes a leader from its pin"
	PinBoundaryMerged           Bug = "pin-boundary-merged: a merge crosses the end of a pinned prefix"
	PinFillsDisk                Bug = "pin-fills-disk: a node that is low on space pulls replicas"
	PinUnchecked                Bug = "pin-unchecked: a leader adds a learner outside the pinned locality"
	PinRepairedOutside          Bug = "pin-repaired-outside: placement does not exclude nodes outside a pinned locality"
	SecondShareDropped          Bug = "second-share-dropped: taken for a repetition"
	SpansOverlap                Bug = "spans-overlap: keys are located twice"
	QuietWatchCompacted         Bug = "quiet-watch-compacted: it resumes below the threshold"
	WatchStartNotAwaited        Bug = "watch-start-not-awaited: a watch from now begins at once"
	StuckWriteOvertaken         Bug = "stuck-write-overtaken: reads ignore an old write"
	WatchOpensAtNewest          Bug = "watch-opens-at-newest: it lacks a shard, and does not begin earlier"
	RecentKept                  Bug = "recent-kept: left remembers keys from before a split"
	DryRunOfOldState            Bug = "dry-run-of-old-state: its results outlast a snapshot"
	DryRunKept                  Bug = "dry-run-kept: its results outlast their turn"
	DryRunReadsStaleCache       Bug = "dry-run-reads-stale-cache: it misses its own writes"
	DryRunLeavesStaleCache      Bug = "dry-run-leaves-stale-cache: its writes bypass the cache"
	CompareByPartialLog         Bug = "compare-by-partial-log: it misses the writes of a snapshot"
	HeaderUnsynced              Bug = "header-unsynced: a body may reach the disk before its header"
	SaltReused                  Bug = "salt-reused: a reused WAL keeps its key stream"
	ZerosEncrypted              Bug = "zeros-encrypted: the key stream is written ahead"
	EncryptedInPlace            Bug = "encrypted-in-place: a repeated write decrypts"
	ReuseNotUndone              Bug = "reuse-not-undone: it fails after the WAL is renamed"
	SpoolPlain                  Bug = "spool-plain: temporary files are not encrypted"
	RenamedUnsynced             Bug = "renamed-unsynced: an unsynced copy replaces its file"
	CopyForgotten               Bug = "copy-forgotten: kept files stay under the old key"
	SessionTaken                Bug = "session-taken: a client supersedes a node"
	SessionOfUserTaken          Bug = "session-taken: a user supersedes another"
	SentBeforeGate              Bug = "sent-before-gate: the newest version in headers"
	ClientPassesGate            Bug = "client-passes-gate: commands are not gated"
	ApplyReadsGate              Bug = "apply-reads-gate: the node's version is applied"
	NewDescriptorToClient       Bug = "new-descriptor-to-client: not in format 1"
	ReportBeforeSync            Bug = "report-before-sync: minimum reported first"
	ActivateAfterCheck          Bug = "activate-after-check: nobody is waited for"
	MembersNotReread            Bug = "members-not-reread: the first list counts"
	OldPeerKept                 Bug = "old-peer-kept: open connections stay"
	RecoveryLowersVersion       Bug = "recovery-lowers-version: older record stays"
	JoinerAtNewest              Bug = "joiner-at-newest: not the cluster's version"
	OldStoreAccepted            Bug = "old-store-accepted: an image is raised"
	PeerOnEtcdPort              Bug = "peer-on-etcd-port: it has the service of nodes"
	ForeignRole                 Bug = "foreign-role: roles of a foreign authority count"
	DisableOpens                Bug = "disable-opens: with auth off anybody is served"
	OldStoreAdmitted            Bug = "old-store-admitted: marks are not compared"
	RevokedRootWrites           Bug = "revoked-root-writes: checked against the copy"
	GroupSeesOldPolicy          Bug = "group-sees-old-policy: checked against the policy before the shared commit"
	ApplyGrantsToLeaver         Bug = "apply-grants-to-leaver: a role gains a permission before it loses a holder"
	ApplyGrantsOldRole          Bug = "apply-grants-old-role: a role gains a holder before it loses a permission"
	ApplyLocksOutCaller         Bug = "apply-locks-out-caller: only root is protected"
	LeaseFromAnswer             Bug = "lease-from-answer: not from the start of the read"
	StaleServes                 Bug = "stale-serves: a copy of the policy never expires"
	ReturnsEarly                Bug = "returns-early: a silent node's lease still holds"
	EnableSkipsNode             Bug = "enable-skips-node: a silent node counts as stale"
	RecoverOpens                Bug = "recover-opens: the copy of the policy is ignored"
	PolicyUnheard               Bug = "policy-unheard: the meta shard applies a change in silence"
	PolicyNotOnTransport        Bug = "policy-not-on-transport: raft messages come without the number"
	PolicyNotOnStreams          Bug = "policy-not-on-streams: responses come without the number"
	ServesDespiteNews           Bug = "serves-despite-news: only the clock ends a copy"
	OutdatedProposed            Bug = "outdated-proposed: a write's policy is not compared"
	OutdatedLeaseChange         Bug = "outdated-lease-change: nor that of a grant or revoke"
	RetryUnchecked              Bug = "retry-unchecked: the router does not wait for the policy"
	StreamWriteUnchecked        Bug = "stream-write-unchecked: the leader does not wait for the policy"
	RecordStaysBehind           Bug = "record-stays-behind: nodes wait for lost writes"
	RestrictionIgnored          Bug = "restriction-ignored: a flag for peer certificates has no effect"
	NoDecoy                     Bug = "no-decoy: etcd would start empty on the directory"
	IntentForgotten             Bug = "intent-forgotten: the defaults replace the first flags"
	ClientAsNode                Bug = "client-as-node: kubeadm's client is a member"
	OpenPeerPort                Bug = "open-peer-port: it serves callers without the secret"
	WALIgnored                  Bug = "wal-ignored: writes that only etcd's logs have are lost"
	ServedBeforeFence           Bug = "served-before-fence: etcd could still start on another member"
	ForcedAgain                 Bug = "forced-again: a flag that was left in place splits the cluster"
	ForcedCondemned             Bug = "forced-condemned: the old majority ends the forced cluster"
	MajorityFounds              Bug = "majority-founds: two lost disks found a cluster"
	FounderServesAlone          Bug = "founder-serves-alone: a new cluster is ready with one voter"
	LoneRefounds                Bug = "lone-refounds: a list of one founds at once"
	IDReused                    Bug = "id-reused: an empty store gets its member's ID"
	PromotedEarly               Bug = "promoted-early: listed as a voter before it has the votes"
	UnlistedEarly               Bug = "unlisted-early: a member leaves the list with its votes"
	FiveMembersThreeVoters      Bug = "five-members-three-voters: two of them may not fail"
	RoleByHeader                Bug = "role-by-header: a header makes a node on every port"
	OpenEndAsKey                Bug = "open-end-as-key: a watch from a key on is checked as that key"
	EtcdPrevKV                  Bug = "prev-kv: etcd's writes return values without the right to read"
	EtcdNestedTxn               Bug = "nested-txn: etcd's inner transactions are not checked"
	LockUnchecked               Bug = "lock-unchecked: anybody may join the queue of a lock"
	ChargedBeforeCheck          Bug = "charged-before-check: a request that is denied draws from its rates"
	WatchSurvives               Bug = "watch-survives: open calls keep lost rights"
	RevocationUnread            Bug = "revocation-unread: a node serves a certificate although it has heard of a later list"
	RevokedWrite                Bug = "revoked-write: the write of a certificate names no sequence number"
	TokenOutlivesPassword       Bug = "token-outlives-password: the hash is not signed"
	CacheBeforeBucket           Bug = "cache-before-bucket: guesses are tested for free"
	HoldAfterAdvance            Bug = "hold-after-advance: a watch is closed beyond a large delete that holds its keys"
	FloorNotRaised              Bug = "floor-not-raised: the events of a sweep are looked for in the ring"
	FragmentRepeated            Bug = "fragment-repeated: a resumed subscription repeats the beginning of a revision"
	OpenStartConfirmed          Bug = "open-start-confirmed: a feed confirms a start that is not closed"
	EndedWithoutClosing         Bug = "ended-without-closing: a feed ends without telling its closed revision"
	ExclusiveBeyondSpan         Bug = "exclusive-beyond-span: two subscriptions in one shard divide a revision"
	CutUnclosed                 Bug = "cut-unclosed: a file of events ends at a revision that is not closed"
	ClockReadFirst              Bug = "clock-read-first: a timestamp's time precedes its revision"
	RangeAtLatest               Bug = "range-at-latest: a range is copied from a shard's latest state"
	GapSkipped                  Bug = "gap-skipped: a chain goes on after its watch was compacted"
	RecoveryUnnoticed           Bug = "recovery-unnoticed: a chain goes on after a recovery"
	ResumeAtHighest             Bug = "resume-at-highest: a chain is resumed after a hole"
	EndedEarly                  Bug = "ended-early: a restored cluster serves before it has its users"
	UndoOverwrites              Bug = "undo-overwrites: a prefix is restored by blind puts"
)

// Bugs of a standby's nodes. BUG=standby selects them.
const (
	EmptyServes          Bug = "standby-empty-serves: a standby is founded without its role"
	StagedBlindly        Bug = "standby-staged-blindly: a piece is staged after another process has attached"
	OpenRevisionApplied  Bug = "standby-open-revision-applied: a piece is replayed before it is sealed"
	PieceOvertakes       Bug = "standby-piece-overtakes: a piece is replayed before the one ahead of it"
	ChildForgetsRole     Bug = "standby-child-forgets-role: the child of a split has no role"
	MergedWhileFollowing Bug = "standby-merged-while-following: shards with different roles merge"
	NewestFromShard      Bug = "standby-newest-from-shard: a node learns the revision of a replayed row"
	PromotedMidPiece     Bug = "standby-promoted-mid-piece: a promotion drops sealed pieces"
	NoJump               Bug = "standby-no-jump: revisions go on from the position after a loss"
	ReadInGap            Bug = "standby-read-in-gap: a shard serves reads while another has a new floor"
	PartialCopyRead      Bug = "standby-partial-copy-read: clients read a copy that lacks keys"
	OldRoleReturns       Bug = "standby-old-role-returns: a shard takes a late assignment"
	LaterFenceLifted     Bug = "standby-later-fence-lifted: a late cancellation lifts any fence"
	StagedOnFullDisk     Bug = "standby-staged-on-full-disk: pieces pass the disk guard"
)

// Bugs of the process that feeds a standby, and of a standby's answers to etcd's clients.
const (
	LeaseBeforeDeletes  Bug = "standby-lease-before-deletes: a lease's record goes before its keys"
	LagFromHeartbeat    Bug = "standby-lag-from-heartbeat: any answer of the source resets the lag"
	CompactionSkipped   Bug = "standby-gap-skipped: after a compaction the keys are not compared"
	WipedSourceFollowed Bug = "standby-wiped-source-followed: a source is known by its ID alone"
	UnfencedFirst       Bug = "standby-unfenced-first: a cancel lifts the fence before it is recorded"
	AllUnavailable      Bug = "standby-all-unavailable: no call gets the learner's error"
	StreamsAsLearner    Bug = "standby-streams-as-learner: a stream gets the learner's error"
	StandbyNamesNewest  Bug = "standby-names-newest: a node gets the revision for a linearizable read"
	RefusedAfterEffect  Bug = "standby-refused-after-effect: a call that has begun gets the learner's error"
)

// Bugs of the Go client's transactions.
const (
	HighestSnapshot     Bug = "tx-highest-snapshot: keys that were read earlier are taken for a later revision"
	MissingNotReread    Bug = "tx-missing-not-reread: a key that is missing after the snapshot counts as missing at it"
	CachedReadUnchecked Bug = "tx-cached-read-unchecked: a get after a snapshot read cannot conflict"
	AddHidesValue       Bug = "tx-add-hides-value: a read after an add ignores the stored value"
	OneQueue            Bug = "tx-one-queue: transactions wait for those on other keys"
	WaitToDeadline      Bug = "tx-wait-to-deadline: the wait leaves no time for an attempt"
	OutdatedHandover    Bug = "tx-outdated-handover: an attempt begins below its last conflict"
	EndlessHandovers    Bug = "tx-endless-handovers: other clients get no time to commit"
	FailedKeyBeforeGate Bug = "tx-failed-key-before-gate: sent at version 14"
	ScanAtShardsNewest  Bug = "tx-scan-at-shards-newest: a first scan brings the revision of its shard"
)

// Bugs of the Go client's namespaces, timeouts and hook.
const (
	PrefixInNamespace  Bug = "client-prefix-in-namespace: a namespace has the key that equals its prefix"
	EndlessSharedWait  Bug = "client-endless-shared-wait: the wait for a shared request has no timeout"
	UnexplainedWait    Bug = "client-unexplained-wait: a call that has waited names no cause"
	SentAfterTimeout   Bug = "client-sent-after-timeout: each portion of many keys takes the whole timeout"
	InnerCallsReported Bug = "client-inner-calls-reported: the hook gets the calls within a call"
)

// Bugs of roll calls.
const (
	ReadsTrustClock          Bug = "clock: reads trust the clock"
	FeedTrustsClock          Bug = "clock: a feed is closed by the clock"
	OracleTrustsClock        Bug = "clock: the oracle trusts the clock"
	LessorTrustsClock        Bug = "clock: the lessor trusts the clock"
	EarlierCallCounts        Bug = "clock: an answer to an earlier call counts"
	LowerRevisionCounts      Bug = "clock: an answer for a lower revision counts"
	OtherEpochCounts         Bug = "clock: an answer in another epoch counts"
	ForeignVoucherCounts     Bug = "clock: a voucher of another node counts"
	StaleVoucherCounts       Bug = "clock: a voucher of another epoch counts"
	EarlierIncarnationCounts Bug = "clock: an earlier incarnation's answer counts"
)

// Bugs of writes for which the oracle is confirmed on arrival.
const (
	ArrivalBelowKnown      Bug = "arrival: a write below a known revision"
	ArrivalBelowSeen       Bug = "arrival: a write below what its client has seen"
	ArrivalInNewTerm       Bug = "arrival: a voucher counts right after an election"
	ArrivalAfterMerge      Bug = "arrival: a voucher counts right after a merge"
	ArrivalBeforeParts     Bug = "arrival: it precedes a part on another node"
	ArrivalPartInNewTerm   Bug = "arrival: it precedes a part in a shard that was just taken over"
	ArrivalBeforeLastCall  Bug = "arrival: an earlier call counts"
	ArrivalOfFirstWrite    Bug = "arrival: that of the first write counts for the batch"
	ArrivalVouchedByClient Bug = "arrival: a client's voucher counts"
)

// Bugs lists all names.
func Bugs() []Bug {
	return []Bug{AckBeforeQuorum, NoFsyncBeforeAck, VoteBeforeEarlierSync, StateApartFromData, EpochNotChecked, DescriptorNotRechecked,
		ReadBeforeOwnTerm, UninitializedReplicaAppends, ReadDuringInstall, RetryWithoutLookup, RevisionAllocatedAhead, AllocateWithoutConfirming, UpperBoundNotApplied, ReadFromViewBelow, ReadIndexBySuccessor,
		StaleScan, ReadAtRevisionSkipsWrites, ReadAtRevisionNotConfirmed, ReadAtRevisionNotKnown,
		GCThresholdIgnoredByReads, StaleStreamNotDropped, StaleRevisionApplied, ProposedInLaterTerm, TombstoneCollectedFirst, NoMarkerForNoOp,
		RetryGuardedByLeader, GuardIgnoresEarlierWrite, PreviousKeptOverEntries, PreviousInSpiteOfFlight, LowestOfNewestFlight,
		RetryScreened, FailureAtLastRevision,
		RevisionOfReadBelieved, ClosureBeforeItsEntries, ClosureAboveParts, ClosureForKeysOfParts, ClosureDuringWrites,
		OwnWritesForgotten, StartOfOwnWritesIgnored, StaleOnLaggingReplica,
		CandidatesRemembered, CandidateReadEarly, GrantCoverForgotten,
		LeaseAtStart, LeaseEndNotNoted, EarlierLeaseEndsForgotten, ForeignRevoke, LeaseKeysUnchecked, BlindDelete, ClosedWithoutConfirming, ClosedDuringAllocation, ClosedDuringWrites, ClosedInSpiteOfParts, ClosedAfterSplit,
		SettledWithoutLease, SettledWithUnappliedEntries, SettledInSpiteOfWrites, SettledInSpiteOfParts, TransactionTakenAsExclusive, BundleKeepsStalled,
		FallbackSkipsEvents, FrameOvertakesHeld,
		HoldAfterAdvance, FloorNotRaised, FragmentRepeated, EndedWithoutClosing, ExclusiveBeyondSpan,
		OpenStartConfirmed,
		UnclosedEventsKept, EarlierAttemptHeard, FailedAttemptHeard,
		PinnedErased, PinnedInstalls, AbsorbedDeletesData, NoTakeOver, TakeOverLeaks, EraseBeforeInstall,
		TombstoneNotWritten, RemovalNotAnnounced, VoterRemovedAtOnce, CommitNotTold,
		SplitOverwritesVote, ChildBelowLastRevision, GCThresholdNotCopied, SplitIgnoresTombstone, ChildIDNotReserved, ChildSpanNotReserved,
		SupportCountedFromAnswer, NoMarginForDrift, EndedEpochExtended, NoSilenceAfterStart, VoteInSpiteOfPromise, LeaseByOneHalf, LeaseAfterTransfer, NoTermAfterTransfer, NoRelease, FollowerSleepsUnsupported, SleepWithoutRound, EndOfSupportUnnoticed, RoundConfirmsReads, SleeperNeverAsks,
		RefusalEndsLease, TimeoutEndsLease, LeaseShortened, LeaseAboveDuration, ReadsRelyOnSupport,
		SupportedLeaderReads, SupportedLeaderSettled, LeaseCountedFromAnswer,
		SuspectedAlone, SuspectedInOutage, ImpatientLeader,
		ClockAdvancedLate, ClockCountsStall, OwedAnswerIgnored, LastEntryWaits, RoundCommitsUnheld, BusyReplicaForgotten,
		ClockStopsInPause, EpochsNumberedAnew, EarlierIncarnationHeard, LearnerKeepsNoPromise, AnswerStampedLate, EarlierReleaseTaken, LaterEntryIgnored, ReadWithoutCommitIndex,
		ReleasedOnce, LeadershipNotedByTick, StoppedLeaderKeepsPromises, NewEpochUnnoticed, ReturnOfSupportUnnoticed, LeaderNotForgotten, NobodyStands,
		NobodyResigns, AllResign, UnsupportedLeaderStays, NobodySlow, AllSlow, LaggardTakesOver,
		ResolveBelowLastRevision, ResolveOfReadsForgotten, PartReadsNotBlocked, PartsIgnoredAtApply, DecideIgnoresParts, FenceIgnored, FenceNotCopied, DecisionForgottenEarly, NoMarkerForDecision, DecideWithoutLookup, PrepareWithoutLookup, PartsEndedUndetermined, AttemptIDKept, PrepareEvaluatedAnew, ReadsIgnoreParts, ReadsAtRevisionIgnoreParts, FollowersIgnoreParts, PartsNotedAfterView, ScanWaitsForPageOnly, SnapshotWithoutParts, SplitWithParts, SplitWithDecisions, GCThresholdPassesParts, DigestPassesParts, NobodyGivesWay,
		DirectoryNotCleaned,
		PreparesOvertake, PrecedenceNeverLapses, ScanMeetsNewParts, RevisionChosenEarly,
		ReservationsInARow, ReaderReserves,
		ValidatedEarly, ValidatedOnce, ValidationPassesWrites, ValidationPassesParts, ReadPassesDecision,
		PassedDecisionStays, OracleNotConfirmed, LateShardValidated,
		SharedPartsEndInAnyOrder, SharedNearOverflow, SumOfSharedPrepare,
		AppendBlocksNoScan, AppendStampedAtPrepare, AppendInEveryShare, AppendRepeated,
		AddWraps, AddRepeatedOnLatest, AddDropsLease, AddAttachesKey, FailedAddKeepsWrites, FailedAddOfPartIgnored,
		PartWritesBesideFailedAdd, FenceOmitsFailedAdd, AddFailsInIdleList, LargeRetryOmitsFailedAdd, AddUnread,
		PinIgnoresZones, PinBlocksRepair, PinBlocksDrain, PinnedLeaderBalanced, PinBoundaryMerged, PinFillsDisk,
		PinUnchecked, PinRepairedOutside,
		SweepAborted, CursorIgnored, FreedBeforeStep, WaitRestarted, LeasedKeyFree,
		OpenEndAsKey, EtcdPrevKV, EtcdNestedTxn, LockUnchecked, ChargedBeforeCheck,
		RoleByHeader, WatchSurvives, TokenOutlivesPassword, CacheBeforeBucket,
		RevocationUnread, RevokedWrite,
		SplitKeepsCutSegment, LatePartNotCounted, SnapshotKeepsCounts, BuildForgetsChanges,
		CountsSavedLater, CountsLoadedLate, CountRecordsKept, CountsBeyondSpan,
		CountFloorKept, CountChecksumIgnored,
		ChildNotRestoring, RestoreAfterEnd, ThresholdAtRestored,
		FullByEstimate,
		HeaderUnsynced, SaltReused, ZerosEncrypted, EncryptedInPlace, ReuseNotUndone,
		SpoolPlain, RenamedUnsynced, CopyForgotten,
		JournalBeforeGate, JournalUnbounded, JournalDeletedEarly, JournalNotVoided, JournalLosesAnchor,
		JournalLosesProgress, JournalEvicted, JournalTakesAnyState, JournalNotInView, JournalNotLeft, JournalReleased,
		SmallQuestions, DialUnnoticed,
		CommitAfterAbort, FrozenWrites, FrozenReads, MoveWhileOpen, MoveWhileFrozen, MajorityReady, ReadyUnsynced, ReadyAnyFreeze, ReadyWithoutLeft, ReadyDuringSnapshot,
		ThawByTimeout, ThawAnyMerge, ThawNoFence, VersionNotMax, LastNotMax, AbsorbedBySpan, SecondShareDropped, SpansOverlap, QuietWatchCompacted, RecentKept,
		LeaseEndsInRestore, HoldUnbounded,
		WatchStartNotAwaited, StuckWriteOvertaken, WatchOpensAtNewest,
		DryRunOfOldState, DryRunKept, DryRunReadsStaleCache, DryRunLeavesStaleCache, CompareByPartialLog,
		DamageServed, DamageLeads, DamageForgotten, DamageCopied, LeaderAlwaysRight,
		GatewayAsNode, CrossSitePut, ReboundHost, KeyAsHTML,
		AnyPrivilegeSuffices, NodeHasPrivileges, ErrorShowsKeys, FindingsShared,
		SystemScan, DeleteRangeUnread, ElseUnchecked, SessionTaken, SessionOfUserTaken,
		PeerOnEtcdPort, ForeignRole, DisableOpens,
		RestrictionIgnored, NoDecoy, IntentForgotten, ClientAsNode, OpenPeerPort, WALIgnored, ServedBeforeFence,
		ForcedAgain, ForcedCondemned,
		MajorityFounds, LoneRefounds, IDReused, PromotedEarly, UnlistedEarly, FiveMembersThreeVoters,
		FounderServesAlone,
		SharedName, RestoreInsideCopy, ForeignCluster, ExpireToEnd, LeaseSinceListing,
		SentBeforeGate, ClientPassesGate, ApplyReadsGate, NewDescriptorToClient, ReportBeforeSync, ActivateAfterCheck, MembersNotReread, OldPeerKept, RecoveryLowersVersion, JoinerAtNewest, OldStoreAccepted,
		OldStoreAdmitted,
		ReadsTrustClock, FeedTrustsClock, OracleTrustsClock, LessorTrustsClock,
		EarlierCallCounts, LowerRevisionCounts, OtherEpochCounts, ForeignVoucherCounts,
		StaleVoucherCounts, EarlierIncarnationCounts,
		ArrivalBelowKnown, ArrivalBelowSeen, ArrivalInNewTerm, ArrivalAfterMerge, ArrivalBeforeParts,
		ArrivalPartInNewTerm, ArrivalBeforeLastCall, ArrivalOfFirstWrite, ArrivalVouchedByClient,
		CutUnclosed, ClockReadFirst, RangeAtLatest, GapSkipped, RecoveryUnnoticed, ResumeAtHighest,
		EndedEarly, UndoOverwrites,
		HighestSnapshot, MissingNotReread, CachedReadUnchecked, AddHidesValue, OneQueue, WaitToDeadline,
		OutdatedHandover, EndlessHandovers, FailedKeyBeforeGate, ScanAtShardsNewest,
		PrefixInNamespace, EndlessSharedWait, UnexplainedWait, SentAfterTimeout, InnerCallsReported,
		EmptyServes, StagedBlindly, OpenRevisionApplied, PieceOvertakes, ChildForgetsRole, MergedWhileFollowing,
		NewestFromShard, PromotedMidPiece, NoJump, ReadInGap, PartialCopyRead, OldRoleReturns, LaterFenceLifted,
		StagedOnFullDisk, StandbyNamesNewest,
		LeaseBeforeDeletes, LagFromHeartbeat, CompactionSkipped, WipedSourceFollowed, UnfencedFirst,
		AllUnavailable, StreamsAsLearner, RefusedAfterEffect,
		GroupSeesOldPolicy, ApplyGrantsToLeaver, ApplyGrantsOldRole, ApplyLocksOutCaller,
		RevokedRootWrites, LeaseFromAnswer, StaleServes, ReturnsEarly, EnableSkipsNode, RecoverOpens,
		PolicyUnheard, PolicyNotOnTransport, PolicyNotOnStreams, ServesDespiteNews, OutdatedProposed,
		OutdatedLeaseChange, RetryUnchecked, StreamWriteUnchecked, RecordStaysBehind}
}
