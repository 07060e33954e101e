package storage

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// A replica has three small records, because different events write them:
//
//   - The vote record (term and vote) and the commit record belong to the replica alone.
//   - The replicated state belongs to the shard. It is written in the batch of the data that it
//     describes, and a split writes it for the new shard's replica.
//
// If they were one record, applying a split could take back a vote that was already given.
//
// The vote record and the commit record name their replica. A replica that is added again has a
// higher ID. It is another voter, and does not inherit what its predecessor promised.

// Every log begins at this index and term, and not at 0. So no append matches the empty log
// of a replica without state: that replica needs a snapshot or a split, and is never
// initialized by entries alone.
const (
	firstIndex uint64 = 10
	firstTerm  uint64 = 1
)

// ReplicaState is the replicated state of a replica. It is the same on all replicas that
// have applied the same entries.
type ReplicaState struct {
	Applied      uint64 // index of the last applied entry
	AppliedTerm  uint64
	LastRevision shard.Revision
	GCThreshold  shard.Revision
	Descriptor   shard.Descriptor
	Versions     uint64 // versions ever written: an estimate of the keys
	Bytes        uint64 // bytes of keys and values ever written

	// Of transactions over several shards (package replica), in order of their attempts. The
	// slices and what they refer to are never modified.
	Parts     []*shard.Part
	Decisions []*shard.Decision
	Fence     shard.AttemptID // no attempt up to it is decided here any more

	// Restore stays after the restore has ended. It belongs to cluster version 6.
	Restore shard.Restore
	// Role is zero unless the cluster is or was a standby. It belongs to cluster version 9.
	Role role.Role
}

// Restoring reports whether a restore has begun in the shard and has not ended.
func (s *ReplicaState) Restoring() bool {
	return s.Restore.ID != 0 && s.LastRevision <= s.Restore.Threshold
}

// ReplicaRecord names a replica that was found in the store.
type ReplicaRecord struct {
	Shard       shard.ID
	Replica     shard.ReplicaID
	Initialized bool
}

// Tombstone is a replica tombstone. It records that a shard's replica was removed from this
// node, so that late messages do not create it again. It is never deleted, because a message may
// be late by any time.
type Tombstone struct {
	// NextReplica is the lowest ID that a replica of the shard may have here.
	NextReplica shard.ReplicaID
	// Merged: another shard has absorbed this one, so all replicas below NextReplica are removed, on every node (merge.go). It
	// belongs to cluster version 6.
	Merged bool
}

// voteState is the vote record.
type voteState struct {
	Replica shard.ReplicaID
	Term    uint64
	Vote    shard.ReplicaID // 0: none
}

// commitState is the commit record.
type commitState struct {
	Replica shard.ReplicaID
	Commit  uint64
}

// Replicas returns all replicas with records in the store, in the order of their shards. It
// includes replicas without a state, which may have voted. A shard with nothing but a
// replica tombstone has no replica. Neither has one that a merge has absorbed here.
func (e *Engine) Replicas() ([]ReplicaRecord, error) { return e.replicas(withoutAbsorbed) }

// ReplicasWithAbsorbed is like Replicas, and includes absorbed replicas whose records were not removed yet.
func (e *Engine) ReplicasWithAbsorbed() ([]ReplicaRecord, error) { return e.replicas(withAbsorbed) }

// replicaFilter says which replicas are listed.
type replicaFilter int

const (
	withoutAbsorbed replicaFilter = iota
	withAbsorbed
)

func (e *Engine) replicas(filter replicaFilter) ([]ReplicaRecord, error) {
	lower, upper := replicaBounds()
	it, err := e.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return nil, err
	}
	found, err := collectReplicas(it, filter)
	return found, errors.Join(err, it.Close())
}

func collectReplicas(it *pebble.Iterator, filter replicaFilter) ([]ReplicaRecord, error) {
	var found []ReplicaRecord
	var current ReplicaRecord
	var tombstone Tombstone // of current
	finish := func() error {
		if current.Initialized && current.Replica == 0 {
			return malformed("shard %d has a replicated state and no record with the ID of its replica", current.Shard)
		}
		absorbed := tombstone.Merged && current.Replica < tombstone.NextReplica
		if current.Replica != 0 && (!absorbed || filter == withAbsorbed) {
			found = append(found, current)
		}
		return nil
	}
	for ok := it.First(); ok; {
		id, kind, err := parseRecordKey(it.Key())
		if err != nil {
			return nil, err
		}
		if id != current.Shard {
			if err := finish(); err != nil {
				return nil, err
			}
			current, tombstone = ReplicaRecord{Shard: id}, Tombstone{}
		}
		switch kind {
		case stateRecord:
			current.Initialized = true
		case tombstoneRecord:
			if tombstone, err = recordAt(it, decodeTombstone); err != nil {
				return nil, fmt.Errorf("replica tombstone of shard %d: %w", id, err)
			}
		case voteRecord:
			vote, err := recordAt(it, decodeVote)
			if err != nil {
				return nil, fmt.Errorf("term and vote of shard %d: %w", id, err)
			}
			current.Replica = vote.Replica
		case childRecord:
			child, err := recordAt(it, decodeChildRecord)
			if err != nil {
				return nil, fmt.Errorf("child record of shard %d: %w", id, err)
			}
			current.Replica = max(current.Replica, child)
		case logRecords:
			ok = it.SeekGE(recordKey(id, afterLogRecords))
			continue
		}
		ok = it.Next()
	}
	if err := it.Error(); err != nil {
		return nil, err
	}
	return found, finish()
}

// ReplicaState returns the replicated state of a shard's replica. It returns false if there
// is none.
func (e *Engine) ReplicaState(id shard.ID) (ReplicaState, bool, error) {
	progress, _ := e.progress.get(id) // first: a record that is written meanwhile is newer
	s, found, err := readReplicaState(e.db, id)
	if found {
		s.advance(progress)
	}
	return s, found, err
}

// PutReplicaState stages the replicated state, without the records of its parts and decisions. It
// belongs in the batch of the data that it describes.
func (b *Batch) PutReplicaState(id shard.ID, s *ReplicaState) {
	if s.Descriptor.ID != id {
		panic(fmt.Sprintf("storage: the state of shard %d has the descriptor of shard %d", id, s.Descriptor.ID))
	}
	if l := b.applying; l != nil && l.shard == id {
		if ok := l.putProgress(b, s); ok {
			return
		}
	}
	b.set(recordKey(id, stateRecord), appendReplicaState(nil, s))
}

// PutInitialReplica stages the records of a new shard's first replica: the state s at index
// 10 and term 1 (s.Applied and s.AppliedTerm are ignored), an empty log that begins there,
// and the hard state {term 1, commit 10}. The shard is new in the cluster, and this store
// has no records of it.
func (b *Batch) PutInitialReplica(replica shard.ReplicaID, s *ReplicaState) {
	initial := *s
	initial.Applied, initial.AppliedTerm = firstIndex, firstTerm
	id := s.Descriptor.ID
	b.PutReplicaState(id, &initial)
	b.putAnchor(id, firstIndex, firstTerm)
	b.putVote(id, voteState{Replica: replica, Term: firstTerm})
	b.putCommit(id, commitState{Replica: replica, Commit: firstIndex})
}

// IsInitial reports whether a replica has applied nothing since PutInitialReplica.
func (s *ReplicaState) IsInitial() bool { return s.Applied <= firstIndex }

// PutTombstone stages the replica tombstone of a shard.
func (b *Batch) PutTombstone(id shard.ID, t Tombstone) {
	b.set(recordKey(id, tombstoneRecord), appendTombstone(nil, t))
}

// Tombstone returns the replica tombstone of a shard. It returns false if there is none.
func (e *Engine) Tombstone(id shard.ID) (Tombstone, bool, error) {
	return readRecord(e.db, recordKey(id, tombstoneRecord), decodeTombstone)
}

func (b *Batch) putVote(id shard.ID, v voteState) {
	b.set(recordKey(id, voteRecord), appendVote(nil, v))
}

func (b *Batch) putCommit(id shard.ID, c commitState) {
	b.set(recordKey(id, commitRecord), appendCommit(nil, c))
}

// restoredStateFormat is the format of a state with a restore: its ID and threshold, then as in recordFormat.
const restoredStateFormat byte = 2

// roleStateFormat is the format of a state with a role: that, then a state of another format.
const roleStateFormat byte = 3

func appendReplicaState(b []byte, s *ReplicaState) []byte {
	if s.Role.Number != 0 {
		b = s.Role.Append(append(b, roleStateFormat))
	}
	if s.Restore.ID == 0 {
		b = append(b, recordFormat)
	} else {
		b = codec.AppendUvarints(append(b, restoredStateFormat), uint64(s.Restore.ID), uint64(s.Restore.Threshold))
	}
	b = codec.AppendUvarints(b, s.Applied, s.AppliedTerm, uint64(s.LastRevision), uint64(s.GCThreshold), s.Versions, s.Bytes)
	b = codec.AppendUvarints(b, uint64(len(s.Parts)), uint64(len(s.Decisions)))
	return shard.AppendReplicatedDescriptor(shard.AppendAttemptID(b, s.Fence), &s.Descriptor)
}

// decodeReplicaState decodes what appendReplicaState appended. The parts and decisions have records of
// their own.
func decodeReplicaState(b []byte) (ReplicaState, transactionCounts, error) {
	r := newReader(b)
	var assigned role.Role
	if len(b) > 0 && b[0] == roleStateFormat {
		r.Byte()
		assigned = role.Read(&r.Reader)
	}
	var restore shard.Restore
	if r.Format(recordFormat, restoredStateFormat) == restoredStateFormat {
		if restore = (shard.Restore{ID: shard.RestoreID(r.Uvarint()), Threshold: r.revision()}); restore.ID == 0 {
			r.Fail("a restore without an ID")
		}
	}
	s := ReplicaState{Applied: r.Uvarint(), AppliedTerm: r.Uvarint(), LastRevision: r.revision(), GCThreshold: r.revision(),
		Versions: r.Uvarint(), Bytes: r.Uvarint(), Restore: restore, Role: assigned}
	counts := transactionCounts{parts: r.Uvarint(), decisions: r.Uvarint()}
	s.Fence = shard.ReadAttemptID(&r.Reader)
	descriptor := r.Rest()
	if r.Err() != nil {
		return ReplicaState{}, counts, r.Err()
	}
	var err error
	s.Descriptor, err = shard.DecodeReplicatedDescriptor(descriptor)
	return s, counts, err
}

func appendVote(b []byte, v voteState) []byte {
	return codec.AppendUvarints(append(b, recordFormat), uint64(v.Replica), v.Term, uint64(v.Vote))
}

func decodeVote(b []byte) (voteState, error) {
	r := newReader(b)
	r.Format(recordFormat)
	v := voteState{Replica: shard.ReplicaID(r.Uvarint()), Term: r.Uvarint(), Vote: shard.ReplicaID(r.Uvarint())}
	if v.Replica == 0 {
		r.Fail("a vote of no replica")
	}
	return v, r.Done()
}

func appendCommit(b []byte, c commitState) []byte {
	return codec.AppendUvarints(append(b, recordFormat), uint64(c.Replica), c.Commit)
}

func decodeCommit(b []byte) (commitState, error) {
	r := newReader(b)
	r.Format(recordFormat)
	c := commitState{Replica: shard.ReplicaID(r.Uvarint()), Commit: r.Uvarint()}
	if c.Replica == 0 {
		r.Fail("a commit index of no replica")
	}
	return c, r.Done()
}

// mergedTombstoneFormat is the format of a merged tombstone. It has the same fields as recordFormat.
const mergedTombstoneFormat byte = 2

func appendTombstone(b []byte, t Tombstone) []byte {
	format := recordFormat
	if t.Merged {
		format = mergedTombstoneFormat
	}
	return codec.AppendUvarints(append(b, format), uint64(t.NextReplica))
}

func decodeTombstone(b []byte) (Tombstone, error) {
	r := newReader(b)
	format := r.Format(recordFormat, mergedTombstoneFormat)
	t := Tombstone{NextReplica: shard.ReplicaID(r.Uvarint()), Merged: format == mergedTombstoneFormat}
	return t, r.Done()
}

// readHardState returns the hard state of a replica. Commit and term are at least those of
// the applied index.
func (e *Engine) readHardState(id shard.ID, replica shard.ReplicaID, applied, appliedTerm uint64) (HardState, error) {
	hs := HardState{Commit: applied}
	vote, found, err := readRecord(e.db, recordKey(id, voteRecord), decodeVote)
	if err != nil {
		return hs, err
	}
	if found {
		if vote.Replica > replica {
			return hs, fmt.Errorf("shard %d: the store has records of replica %d, newer than replica %d", id, vote.Replica, replica)
		}
		if vote.Replica == replica {
			hs.Term, hs.Vote = vote.Term, uint64(vote.Vote)
		}
	}
	if appliedTerm > hs.Term {
		hs.Term = appliedTerm // the replica was created by a split and has not voted yet
	}
	commit, found, err := readRecord(e.db, recordKey(id, commitRecord), decodeCommit)
	if err != nil {
		return hs, err
	}
	if found && commit.Replica == replica {
		hs.Commit = max(hs.Commit, commit.Commit)
	}
	return hs, nil
}
