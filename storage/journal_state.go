package storage

import (
	"bytes"
	"maps"
	"sync"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/journal"
)

// A replicated state is its record, with the progress from the journal if that has a higher applied index.

// BeginState precedes each PutReplicaState of the replica of l, and lets that use the journal if l does. held is only
// called then. It returns an index that is applied with b, and up to which no replica needs the log.
func (j *Journal) BeginState(b *Batch, l *Log, held func() uint64) {
	s := &l.shared
	if s.journal == nil {
		b.applying, s.base = nil, nil
		return
	}
	b.applying, s.held = l, held()
	if s.held > l.beforeUnrecorded() && s.recordedLast-s.recordedAnchor <= obsoleteRecordsMax {
		// This spares Open the records of these entries.
		term, _ := l.recent.term(s.held)
		j.enlist(b, l)
		j.in(b).record.AddAnchor(l.shard, s.held, term)
	}
}

// putProgress stages state in the journal if it differs from its record in nothing but progress. Otherwise it returns
// false, and the caller stages the record. It compares encodings, so it needs to know no command and no other field.
func (l *Log) putProgress(b *Batch, state *ReplicaState) bool {
	s, j, base := &l.shared, l.shared.journal, *state
	base.setProgress(journal.Progress{})
	j.encoded = appendReplicaState(j.encoded[:0], &base)
	s.unrecorded = bytes.Equal(j.encoded, s.base) && state.Applied > s.progress.Applied
	s.progress = journal.Progress{Applied: state.Applied, AppliedTerm: state.AppliedTerm,
		LastRevision: state.LastRevision, Versions: state.Versions, Bytes: state.Bytes}
	if !s.unrecorded {
		s.base = append(s.base[:0], j.encoded...)
		return false
	}
	j.enlist(b, l)
	j.in(b).record.AddProgress(l.shard, s.progress)
	j.in(b).publish(progressUpdate{shard: l.shard, progress: s.progress})
	return true
}

// recordProgress stages the state's record if the journal is ahead of it.
func (l *Log) recordProgress(b *Batch) {
	s := &l.shared
	if !s.unrecorded {
		return
	}
	state, counts, err := decodeReplicaState(s.base)
	must(err)
	// The record has only their numbers.
	state.Parts, state.Decisions = make([]*shard.Part, counts.parts), make([]*shard.Decision, counts.decisions)
	state.setProgress(s.progress)
	b.set(recordKey(l.shard, stateRecord), appendReplicaState(make([]byte, 0, 2*len(s.base)), &state))
	s.unrecorded = false
}

func (s *ReplicaState) setProgress(p journal.Progress) {
	s.Applied, s.AppliedTerm = p.Applied, p.AppliedTerm
	s.LastRevision, s.Versions, s.Bytes = p.LastRevision, p.Versions, p.Bytes
}

// advance adds the journal's progress to a state that was read from its record.
func (s *ReplicaState) advance(p journal.Progress) {
	if p.Applied > s.Applied {
		s.setProgress(p)
	}
}

// progressIndex has the committed progress of each replica that is in a journal; zero if it has none yet.
type progressIndex struct {
	// committing is held for reading from before a commit until the index has it. So the index agrees with Pebble for
	// whoever holds it for writing.
	committing sync.RWMutex

	mu      sync.Mutex // guards byShard
	byShard map[shard.ID]journal.Progress
}

type progressUpdate struct {
	shard    shard.ID
	progress journal.Progress
	left     bool // the replica has left the journal
}

func (x *progressIndex) update(updates []progressUpdate) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, u := range updates {
		if u.left {
			delete(x.byShard, u.shard)
		} else {
			x.byShard[u.shard] = u.progress
		}
	}
}

func (x *progressIndex) get(id shard.ID) (p journal.Progress, inJournal bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	p, inJournal = x.byShard[id]
	return p, inJournal
}

// open gives s its view of Pebble, and the progress of the same moment.
func (x *progressIndex) open(s *Snapshot) {
	x.committing.Lock()
	defer x.committing.Unlock()
	s.pebble = s.engine.db.NewSnapshot()
	if s.only == 0 {
		s.progress = maps.Clone(x.byShard)
	} else {
		s.progress = map[shard.ID]journal.Progress{s.only: x.byShard[s.only]}
	}
}
