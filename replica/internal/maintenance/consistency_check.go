package maintenance

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

// consistencyChecker compares the replicas of a shard by a digest of their content. Leaders begin
// a check periodically (checkSchedule), or when `kiloraft debug check` asks for it.
//
//  1. The leader proposes KindComputeDigest, which changes nothing. Each replica that applies it
//     opens a view, and computes the digest in parts, at a bounded rate.
//  2. When the leader's digest is ready it proposes KindCompareDigest, which carries it. Each
//     replica compares.
//
// A replica that finds a difference reports it in its status, a metric and the log, until a later
// check finds none. It also puts its span in quarantine, where the majority of digests decides.
//
// The digest (storage.Digest) must not depend on what may differ between correct replicas. The
// view may contain writes that follow the command, so versions of keys above the shard's last
// revision at the command do not count, nor do those above which a transaction may still write. Nor do versions that the GC threshold at the command
// allows to remove. The view is opened on the group's turn, before GC can use a higher threshold.
// Unversioned keys are compared only if both views are of the same applied index.
//
// A replica is not compared if it did not exist yet, received a snapshot that covers the command,
// or has too many digests to compute. That is not a difference.
type consistencyChecker struct {
	m *Manager

	mu          sync.Mutex
	jobs        []*digestJob // the first one is being computed
	closed      bool
	stepRunning bool // and uses the first job
}

const (
	digestsMax           = 8 // per node; each keeps a view open
	digestPartBytes      = 1 << 20
	digestBytesPerSecond = 32 << 20 // of all digests of a node
)

// reasonSnapshot explains why a replica that has no digest for the check is not compared.
const reasonSnapshot = "the replica was replaced by a snapshot"

// ReasonOtherIndex explains why a replica of the meta shard is not compared: a write was applied
// together with the check on one replica, and later on another. The next check may do better.
const ReasonOtherIndex = "the leader's digest is of another applied index"

// MetWrite reports whether the reason is ReasonOtherIndex. Its text is frozen: on the wire nothing else tells it from others.
func (r CheckReport) MetWrite() bool { return r.Reason == ReasonOtherIndex }

// digestJob is a digest to compute.
type digestJob struct {
	t       *Tracker
	check   machine.Check
	applied uint64 // index, in the view
	view    *storage.Snapshot
	digest  *storage.Digest

	compareCounts func() // see Replica.CheckCounts
}

// CheckState is the state of a replica's part in a consistency check.
type CheckState string

const (
	CheckNone        CheckState = ""             // there was no check
	CheckComputing   CheckState = "computing"    // the digest
	CheckWaiting     CheckState = "waiting"      // for the leader's digest
	CheckSame        CheckState = "same"         // as the leader's
	CheckDiffers     CheckState = "differs"      // from the leader's
	CheckNotCompared CheckState = "not compared" // see Reason
)

// CheckReport is a replica's part in the last consistency check of its shard.
type CheckReport struct {
	Index                uint64 // of the log entry that began the check, and identifies it
	State                CheckState
	Reason               string
	Applied              uint64 // applied index of the view that was digested
	Digest, LeaderDigest []byte
	Versions, Bytes      uint64
	EpochVersion         uint64 // of the descriptor whose span was digested
	span                 shard.Span
	leaderApplied        uint64
}

// checkState is what a replica knows of its checks.
type checkState struct {
	mu      sync.Mutex
	report  CheckReport
	differs bool // as the last comparison found
}

// LastCheck returns the replica's part in the last check.
func (t *Tracker) LastCheck() CheckReport {
	t.check.mu.Lock()
	defer t.check.mu.Unlock()
	return t.check.report
}

// Differs reports whether the last comparison of this replica with its leader found a difference.
func (t *Tracker) Differs() bool {
	t.check.mu.Lock()
	defer t.check.mu.Unlock()
	return t.check.differs
}

// ChecksApplied handles the check commands of a batch whose state has just been published. It runs on the group's turn.
func (t *Tracker) ChecksApplied(checks []machine.Check) {
	state, _ := t.replica.State()
	for i := range checks {
		switch c := checks[i]; {
		case c.State == nil:
			t.leaderDigestApplied(&c)
			t.checkEnded()
		case c.State.Descriptor.Epoch.Version != state.Descriptor.Epoch.Version:
			// A part of the content belongs to another shard by now, or was removed.
			t.setCheckReport(CheckReport{Index: c.Position.Index, State: CheckNotCompared, Applied: state.Applied, Reason: "the shard was split or merged in the batch that has the check"})
		default:
			t.checked.began(t.m.cfg.Env.Now())
			t.m.checker.startDigest(t, c, state.Applied)
		}
	}
}

// DataReplaced ends the quarantine of a span that a snapshot has replaced, and forgets the digest of the old data.
func (t *Tracker) DataReplaced(span shard.Span) {
	t.check.mu.Lock()
	defer t.check.mu.Unlock()
	if spans := t.m.cfg.Quarantine; spans.Holds(span) {
		t.check.report, t.check.differs = CheckReport{}, false
		spans.Put(span, quarantine.Trusted)
	}
}

func (t *Tracker) setCheckReport(c CheckReport) {
	t.check.mu.Lock()
	t.check.report = c
	t.check.mu.Unlock()
}

// startDigest opens the view for a digest and queues it. It reads nothing.
func (k *consistencyChecker) startDigest(t *Tracker, c machine.Check, applied uint64) {
	k.mu.Lock()
	room := !k.closed && len(k.jobs) < digestsMax
	if room {
		view, upTo := storage.NewReplicaSnapshot(k.m.cfg.Engine, c.State.Descriptor.ID), c.State.LastFinalRevision()
		live, compareCounts := t.replica.CheckCounts()
		k.jobs = append(k.jobs, &digestJob{t: t, check: c, applied: applied, view: view, compareCounts: compareCounts,
			digest: view.NewDigest(storage.DigestOptions{Span: c.State.Descriptor.Span, UpTo: upTo,
				GCThreshold: c.State.GCThreshold, Live: live})})
	}
	start := room && len(k.jobs) == 1
	k.mu.Unlock()
	report := CheckReport{Index: c.Position.Index, State: CheckComputing, Applied: applied,
		EpochVersion: c.State.Descriptor.Epoch.Version, span: c.State.Descriptor.Span}
	if !room {
		report.State, report.Reason = CheckNotCompared, "the node computes too many digests"
	}
	t.setCheckReport(report)
	if start {
		k.m.cfg.DiskPool.Submit(k.step)
	}
}

// step computes a part of the first digest. It runs on the pool, one at a time.
func (k *consistencyChecker) step() {
	k.mu.Lock()
	if k.closed || len(k.jobs) == 0 {
		k.mu.Unlock()
		return
	}
	job := k.jobs[0]
	k.stepRunning = true
	k.mu.Unlock()

	began := k.m.cfg.Env.Now()
	var read int
	var err error
	done := job.t.replica.Status().Stopped
	if !done {
		read, done, err = job.digest.Part(digestPartBytes)
		if done && err == nil {
			job.compareCounts()
		}
	}
	took, allowed := k.m.cfg.Env.Now()-began, time.Duration(read)*time.Second/digestBytesPerSecond
	k.m.checks.charge(job.t, max(took, allowed), done || err != nil)

	k.mu.Lock()
	k.stepRunning = false
	closed := k.closed
	end := done || err != nil || closed
	if end {
		_ = job.view.Close()
		k.jobs = k.jobs[1:]
	}
	more := len(k.jobs) > 0
	k.mu.Unlock()
	if closed {
		return
	}
	if end {
		job.finish(err)
	}
	if more {
		pause := max(allowed-took, k.m.pacer.Rest(took, 0))
		k.m.cfg.Env.AfterFunc(pause, k.m.cfg.Queue, func() { k.m.cfg.DiskPool.Submit(k.step) })
		return
	}
	k.m.cfg.Queue.Submit(k.m.checks.startDue)
}

// close ends all digests. A step that is running ends its own.
func (k *consistencyChecker) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	for i, job := range k.jobs {
		if i > 0 || !k.stepRunning {
			_ = job.view.Close()
		}
	}
	if k.stepRunning {
		k.jobs = k.jobs[:1]
	} else {
		k.jobs = nil
	}
}

// finish stores a digest that was computed. The leader proposes its own for comparison.
func (j *digestJob) finish(err error) {
	t := j.t
	t.check.mu.Lock()
	report := &t.check.report
	if report.Index != j.check.Position.Index { // another check has begun since
		t.check.mu.Unlock()
		return
	}
	switch {
	case errors.Is(err, storage.ErrReplaced):
		report.State, report.Reason = CheckNotCompared, reasonSnapshot
		t.check.mu.Unlock()
		return
	case err != nil:
		report.State, report.Reason = CheckNotCompared, "its content cannot be read: "+err.Error()
		t.check.mu.Unlock()
		t.m.cfg.Logger.Error("failed to read a replica for a consistency check", "shard", uint64(t.shardID), "replica", uint64(t.replicaID), "error", err)
		return
	case t.replica.Status().Stopped:
		report.State, report.Reason = CheckNotCompared, "the replica has stopped"
		t.check.mu.Unlock()
		return
	}
	t.m.stats.digests.Add(1)
	report.Digest = j.digest.Sum(digestedState(j.check.State))
	report.Versions, report.Bytes = j.digest.Versions, j.digest.Bytes
	report.State = CheckWaiting
	compare := report.LeaderDigest != nil
	digest := report.Digest
	t.check.mu.Unlock()
	if compare {
		t.compareDigests()
		return
	}
	if s := t.replica.Status(); (s.Leading || s.Barred) && s.Term == j.check.Position.Term && s.Descriptor != nil {
		t.replica.Propose(s.Term, s.Descriptor.Epoch.Version, &shard.Command{Kind: shard.KindCompareDigest, DigestIndex: j.check.Position.Index, DigestApplied: j.applied, Value: digest},
			func(raftgroup.Result, error) {}) // if it is lost, this check has no result
	}
}

// digestedState encodes the part of the replicated state that is compared.
func digestedState(s *storage.ReplicaState) []byte {
	var b []byte
	for _, v := range []uint64{uint64(s.LastRevision), uint64(s.GCThreshold), s.Versions, s.Bytes} {
		b = binary.AppendUvarint(b, v)
	}
	b = shard.AppendAttemptID(b, s.Fence)
	for _, p := range s.Parts {
		b = shard.AppendPart(b, p)
	}
	for _, d := range s.Decisions {
		b = shard.AppendDecision(b, d)
	}
	if s.Role.Number != 0 {
		b = s.Role.Append(b)
	}
	if s.Restore.ID != 0 {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.Restore.ID)), uint64(s.Restore.Threshold))
	}
	return shard.AppendReplicatedDescriptor(b, &s.Descriptor)
}

// leaderDigestApplied stores the leader's digest. It runs on the group's turn.
func (t *Tracker) leaderDigestApplied(c *machine.Check) {
	t.check.mu.Lock()
	report := &t.check.report
	if report.Index != c.DigestIndex {
		*report = CheckReport{Index: c.DigestIndex, State: CheckNotCompared, Reason: reasonSnapshot}
	}
	report.LeaderDigest, report.leaderApplied = c.Digest, c.DigestApplied
	compare := report.State == CheckWaiting
	t.check.mu.Unlock()
	if compare {
		t.compareDigests()
	}
}

// compareDigests ends a check once both digests are known.
func (t *Tracker) compareDigests() {
	d := t.replica.Status().Descriptor
	t.check.mu.Lock()
	defer t.check.mu.Unlock()
	report := &t.check.report
	system := d != nil && d.Span.Start[0] == shard.SystemKeyspace
	switch {
	case report.State != CheckWaiting:
	case system && report.Applied != report.leaderApplied:
		report.State, report.Reason = CheckNotCompared, ReasonOtherIndex
	case bytes.Equal(report.Digest, report.LeaderDigest):
		report.State = CheckSame
		t.check.differs = false
		t.m.stats.checksSame.Add(1)
	default:
		report.State = CheckDiffers
		t.check.differs = true
		if spans := t.m.cfg.Quarantine; !spans.Holds(report.span) {
			spans.Put(report.span, quarantine.Suspect)
		}
		t.m.stats.checksDiffer.Add(1)
		t.m.cfg.Logger.Error("A REPLICA DIFFERS FROM ITS LEADER'S: one of the two has lost or corrupted data, and reads from that one return wrong results",
			"shard", uint64(t.shardID), "replica", uint64(t.replicaID), "index", report.Index, "digest", hex.EncodeToString(report.Digest),
			"leaders_digest", hex.EncodeToString(report.LeaderDigest), "versions", report.Versions, "bytes", report.Bytes)
	}
}

// busy reports whether the node computes a digest, or is closed.
func (k *consistencyChecker) busy() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.closed || len(k.jobs) > 0
}
