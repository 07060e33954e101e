package journal

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

const format byte = 1

const (
	kindEntry    byte = 1
	kindProgress byte = 2
	kindAnchor   byte = 3
	kindVoid     byte = 4
)

// Progress has the fields of a replicated state that an ordinary write changes.
type Progress struct {
	Applied, AppliedTerm uint64
	LastRevision         shard.Revision
	Versions, Bytes      uint64
}

// Record is a record that is being written. It is empty until it has an item.
type Record []byte

func (r *Record) add(kind byte, numbers ...uint64) {
	if len(*r) == 0 {
		*r = append(*r, format)
	}
	*r = codec.AppendUvarints(append(*r, kind), numbers...)
}

// AddEntry adds an entry of size bytes, which the caller writes into the result before the next item.
func (r *Record) AddEntry(id shard.ID, index uint64, size int) []byte {
	r.add(kindEntry, uint64(id), index, uint64(size))
	start := len(*r)
	*r = slices.Grow(*r, size)[:start+size]
	return (*r)[start:]
}

// AddProgress adds how far a replica has applied its log.
func (r *Record) AddProgress(id shard.ID, p Progress) {
	r.add(kindProgress, uint64(id), p.Applied, p.AppliedTerm, uint64(p.LastRevision), p.Versions, p.Bytes)
}

// AddAnchor truncates a log up to and including index.
func (r *Record) AddAnchor(id shard.ID, index, term uint64) {
	r.add(kindAnchor, uint64(id), index, term)
}

// AddVoid cancels the earlier items of a shard.
func (r *Record) AddVoid(id shard.ID) { r.add(kindVoid, uint64(id)) }

// Entry is an entry of a log, encoded.
type Entry struct {
	Index  uint64
	Record []byte
}

// Replica is the sum of a shard's items since its last void.
type Replica struct {
	Progress           Progress // zero if there is none
	Anchor, AnchorTerm uint64   // likewise
	Entries            []Entry  // above Anchor
}

// Replicas is the sum of a journal's records.
type Replicas map[shard.ID]*Replica

// Add adds the next record, which the entries then alias. An error wraps shard.ErrMalformed.
func (all Replicas) Add(record []byte) error {
	r := codec.NewReader(record)
	r.Format(format)
	for more := true; more && r.Err() == nil; more = r.Len() > 0 {
		kind, id := r.Byte(), shard.ID(r.Uvarint())
		if kind == kindVoid {
			delete(all, id)
			continue
		}
		if all[id] == nil {
			all[id] = new(Replica)
		}
		all[id].add(kind, &r)
	}
	return r.Err()
}

func (s *Replica) add(kind byte, r *codec.Reader) {
	switch kind {
	case kindEntry:
		s.Entries = append(s.Entries, Entry{Index: r.Uvarint(), Record: r.Bytes()})
	case kindProgress:
		s.Progress = Progress{Applied: r.Uvarint(), AppliedTerm: r.Uvarint(), LastRevision: shard.Revision(r.Uvarint()),
			Versions: r.Uvarint(), Bytes: r.Uvarint()}
		if uint64(s.Progress.LastRevision) > uint64(shard.MaxRevision) {
			r.Fail("revision %d", uint64(s.Progress.LastRevision))
		}
	case kindAnchor:
		index, term := r.Uvarint(), r.Uvarint()
		if index > s.Anchor {
			s.Anchor, s.AnchorTerm = index, term
		}
		for len(s.Entries) > 0 && s.Entries[0].Index <= s.Anchor {
			s.Entries = s.Entries[1:]
		}
	default:
		r.Fail("an item of kind %d", kind)
	}
}
