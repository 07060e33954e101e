package keycount

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// saveState is how the records of an index differ from its segments.
type saveState struct {
	lastID  uint64
	unsaved [][]byte // starts of the segments whose records are out of date
	removed []uint64 // IDs of the segments whose records are to be deleted

	name, value []byte // buffers of Save
}

// touch notes that records of a built segment are out of date.
func (x *Index) touch(s *segment, kinds recordKinds) {
	if x.saved == nil {
		return
	}
	if s.unsaved == 0 {
		x.saved.unsaved = append(x.saved.unsaved, s.start)
	}
	s.unsaved |= kinds
}

// deleteRecords notes that a segment leaves the index.
func (x *Index) deleteRecords(s *segment) {
	if s.id != 0 {
		x.saved.removed = append(x.saved.removed, s.id)
	}
}

// Unsaved reports whether Save has work.
func (x *Index) Unsaved() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.unsaved()
}

// unsaved leaves an index without records while it has so few keys that a start walks them in the time of a request.
func (x *Index) unsaved() bool {
	if x.saved != nil {
		return len(x.saved.unsaved)+len(x.saved.removed) > 0
	}
	return len(x.segments) > 1 || (len(x.segments) == 1 && x.segments[0].keys > x.segmentKeys/8)
}

// Save calls put for each record that has changed since the last call. A nil value deletes. The arguments are valid
// during the call. The caller commits the records in one batch with the writes that it has recorded since then.
func (x *Index) Save(put func(name, value []byte)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.unsaved() {
		return
	}
	if x.saved == nil {
		x.saved = new(saveState)
		x.touchBuilt(x.segments)
	}
	for _, id := range x.saved.removed {
		put(appendName(nil, id, shapeRecord), nil)
		put(appendName(nil, id, countRecord), nil)
	}
	for _, start := range x.saved.unsaved {
		if i := x.findChanged(start); i >= 0 && x.segments[i].unsaved != 0 {
			x.saved.saveSegment(&x.segments[i], x.endOf(i), put)
		}
	}
	x.saved.removed, x.saved.unsaved = nil, x.saved.unsaved[:0]
}

func (x *Index) touchBuilt(segments []segment) {
	for i := range segments {
		if segments[i].built {
			x.touch(&segments[i], bothRecords)
		}
	}
}

func (st *saveState) saveSegment(s *segment, end []byte, put func(name, value []byte)) {
	if s.id == 0 {
		st.lastID++
		s.id = st.lastID
	}
	for _, kind := range []recordKinds{shapeRecord, countRecord} {
		if s.unsaved&kind != 0 {
			st.name = appendName(st.name[:0], s.id, kind)
			st.value = s.encodeRecord(st.value, st.name, end)
			put(st.name, st.value)
		}
	}
	s.unsaved = 0
}

// Load fills a new index, which nobody uses yet, and reports whether there were records. read calls each for all that
// Save has left, in order of name. After an error the index is unchanged, and the caller deletes the records.
func (x *Index) Load(read func(each func(name, value []byte) error) error) (found bool, err error) {
	var stored []storedSegment
	err = read(func(name, value []byte) (err error) {
		stored, err = decodeRecord(stored, name, value)
		return err
	})
	if err != nil || len(stored) == 0 {
		return false, err
	}
	slices.SortFunc(stored, func(a, b storedSegment) int { return bytes.Compare(a.start, b.start) })
	saved, segments, reached := new(saveState), make([]segment, 0, len(stored)+1), x.segments[0].start
	for _, s := range stored {
		saved.lastID = max(saved.lastID, s.id)
		order := bytes.Compare(reached, s.start)
		switch {
		case s.found != bothRecords || s.id == 0 || order > 0 || bytes.Compare(s.start, s.end) >= 0:
			return false, fmt.Errorf("%w: segment %d lacks a record, or overlaps another", shard.ErrMalformed, s.id)
		case bytes.Compare(s.end, x.end) > 0: // the last batch had a split
			saved.removed = append(saved.removed, s.id)
			continue
		case order < 0:
			segments = append(segments, segment{start: reached})
		}
		segments, reached = append(segments, s.segment), s.end
	}
	if !bytes.Equal(reached, x.end) {
		segments = append(segments, segment{start: reached})
	}
	x.saved = saved
	x.replace(0, segments)
	x.updateHashMax()
	return true, nil
}
