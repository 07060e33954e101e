package storage

import (
	"errors"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A split creates a shard whose data is already in the store. Each node only writes a
// replicated state and an empty log for the new shard's replica, the child. It does so in
// the batch in which the parent applies the split.
//
// That batch is not part of the child's own turn, so it does not write the vote record and the
// commit record. The child may exist already, because a message has created it, and may have
// voted. A vote that is forgotten can be given twice. The child record names the child until it
// writes a vote record itself.

// PutChildReplica stages the records of a replica that a split creates: the state s at
// index 10 and term 1 (s.Applied and s.AppliedTerm are ignored), and an empty log that
// begins there.
func (b *Batch) PutChildReplica(replica shard.ReplicaID, s *ReplicaState) {
	initial := *s
	initial.Applied, initial.AppliedTerm = firstIndex, firstTerm
	id := s.Descriptor.ID
	b.PutReplicaState(id, &initial)
	b.putAnchor(id, firstIndex, firstTerm)
	b.set(recordKey(id, childRecord), appendChildRecord(nil, replica))
}

// DeleteSpan stages the deletion of all data of a span. No replica of this node covers it
// any more.
func (b *Batch) DeleteSpan(span shard.Span) {
	b.deleteData(spanBounds(span))
}

// ChildRecords returns what the store contains of a shard that a split is about to create: the
// lowest ID that a replica of it may have here, and whether a replica has a state.
func (e *Engine) ChildRecords(id shard.ID) (lowest shard.ReplicaID, initialized bool, err error) {
	tombstone, _, err := e.Tombstone(id)
	vote, _, voteErr := readRecord(e.db, recordKey(id, voteRecord), decodeVote)
	_, initialized, stateErr := e.ReplicaState(id)
	return max(tombstone.NextReplica, vote.Replica), initialized, errors.Join(err, voteErr, stateErr)
}

func appendChildRecord(b []byte, replica shard.ReplicaID) []byte {
	return codec.AppendUvarints(append(b, recordFormat), uint64(replica))
}

func decodeChildRecord(b []byte) (shard.ReplicaID, error) {
	r := newReader(b)
	r.Format(recordFormat)
	replica := shard.ReplicaID(r.Uvarint())
	if replica == 0 {
		r.Fail("a child of no replica")
	}
	return replica, r.Done()
}
