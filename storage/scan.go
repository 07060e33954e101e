package storage

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// ScanOptions define a page of a scan. See shard.Command.
type ScanOptions struct {
	Span     shard.Span
	At       shard.Revision // MaxRevision: the newest versions
	Reverse  bool           // from Span.End down to Span.Start
	KeysOnly bool           // rows without values
	RowsMax  int            // 0: shard.PageRowsMax
	BytesMax int            // of keys and values; 0: shard.PageBytesMax
	// Memory, if not nil, holds the rows of the page until the next scan with it.
	Memory *PageMemory
}

// PageMemory is memory that pages use one after the other. A page of 100 rows takes some 40 KiB, and
// to allocate that costs about as much as to read the rows. The zero value is ready for use.
type PageMemory struct {
	rows  []shard.Row
	arena []byte
}

// Bounds of what a PageMemory keeps after a large page.
const (
	keptRows       = 2 * shard.PageRowsMax // append may leave room for more than a page has
	keptArenaBytes = 1 << 20               // the largest page of a range of etcd's API
)

// take returns the memory, empty.
func (m *PageMemory) take() (rows []shard.Row, arena []byte) {
	if m == nil {
		return nil, nil
	}
	clear(m.rows) // they refer to earlier arenas
	return m.rows[:0], m.arena[:0]
}

// keep takes the memory of a page for the next one.
func (m *PageMemory) keep(rows []shard.Row, arena []byte) {
	if m == nil {
		return
	}
	*m = PageMemory{}
	if cap(rows) <= keptRows {
		m.rows = rows
	}
	if cap(arena) <= keptArenaBytes {
		m.arena = arena
	}
}

// visitsMax bounds the versions that a page reads, tombstones included. A page over a
// million deleted keys must not hold its worker until it has found a row.
const visitsMax = 20_000

// versionsSkipped is the number of versions above At that a scan passes one by one before
// it seeks to the visible one. Most keys have few versions, and a step is cheaper than a
// seek.
const versionsSkipped = 4

// Scan returns a page of rows in key order, or in descending order with Reverse. The caller
// owns resume, and the rows unless it has passed a PageMemory.
//
// resume is nil if the page has reached the end of the span. Otherwise it is the Start of
// the next page (the End with Reverse).
//
// A page has at least one row if the span has one. The exception is a very long run of
// deleted keys that no read has passed before: then the page may be empty and still have a resume key.
func (v *View) Scan(o ScanOptions) (rows []shard.Row, resume []byte, err error) {
	w, err := v.newWalk(o.Span, o.At, o.Reverse)
	if err != nil {
		return nil, nil, err
	}
	s := scan{view: v, walk: w, options: o, versioned: versioned(o.Span.Start), visits: visitsMax}
	if s.options.RowsMax <= 0 {
		s.options.RowsMax = shard.PageRowsMax
	}
	if s.options.BytesMax <= 0 {
		s.options.BytesMax = shard.PageBytesMax
	}
	s.rows, s.arena = o.Memory.take()
	if o.Reverse {
		err = s.backward()
	} else {
		err = s.forward()
	}
	o.Memory.keep(s.rows, s.arena)
	if err == nil {
		err = v.it.Error()
	}
	if err != nil {
		return nil, nil, err
	}
	return s.rows, s.resume, nil
}

// Count returns how many keys of a span have a value at a revision. It copies no key and fetches no value. It visits as
// many versions as a page of Scan. resume is the start of what it has not counted, or nil. The caller owns it.
func (v *View) Count(span shard.Span, at shard.Revision) (keys uint64, resume []byte, err error) {
	return v.CountEach(span, at, nil)
}

// CountEach is Count, and calls each with the keys that it counts, unless each is nil. key is valid during the call.
func (v *View) CountEach(span shard.Span, at shard.Revision, each func(key []byte)) (
	keys uint64, resume []byte, err error,
) {
	w, err := v.newWalk(span, at, false)
	if err != nil {
		return 0, nil, err
	}
	s := scan{view: v, walk: w, options: ScanOptions{At: at, RowsMax: shard.PageRowsMax}, versioned: versioned(span.Start), visits: visitsMax, countOnly: true}
	s.eachKey = each
	if err := s.forward(); err != nil {
		return 0, nil, err
	}
	return s.count, s.resume, v.it.Error()
}

// scan collects one page.
type scan struct {
	view      *View
	walk      walk
	options   ScanOptions
	versioned bool
	countOnly bool
	eachKey   func([]byte)                 // with countOnly; may be nil
	eachSize  func([]byte, versionOutline) // of sizes, instead of rows

	count      uint64 // with countOnly, instead of rows
	rows       []shard.Row
	bytes      int
	visits     int // left
	resume     []byte
	arena      []byte // holds keys and values of many rows in one allocation
	seekBuffer []byte // buffer of seekKey
	current    []byte // the current key; in reverse, and for markers
	previous   []byte // in reverse: the key before the current one
}

// full reports whether the page takes no further row.
func (s *scan) full() bool { return len(s.rows) >= s.options.RowsMax || s.visits <= 0 }

// forward reads each key's versions newest first and takes the first visible one. If the
// page ends early, resume is the first key that it has not handled.
func (s *scan) forward() error {
	it := s.view.it
	hidden := 0 // number of successive versions above At
	for ok := s.walk.first(); ok; ok = s.walk.next(ok) {
		key, rev, err := parseDataKey(it.Key())
		if err != nil {
			return err
		}
		if s.full() {
			s.walk.pass(key)
			s.resume = bytes.Clone(key)
			return nil
		}
		s.visits--
		if rev > s.options.At {
			s.walk.pass(key)
			if hidden++; hidden <= versionsSkipped {
				ok = it.Next()
				continue
			}
			hidden = 0
			s.seekBuffer = appendVersionKey(s.seekBuffer[:0], key, s.options.At)
			ok = it.SeekGE(s.seekBuffer)
			continue
		}
		hidden = 0
		if key, err = s.take(key, rev); err != nil {
			return err
		}
		if key != nil {
			s.resume = bytes.Clone(key)
			return nil
		}
		ok = it.NextPrefix()
	}
	return nil
}

// backward reaches each key at its oldest version; most keys have no other. If the page
// ends early, resume is the last key that it has handled, which is the upper bound of the
// rest.
func (s *scan) backward() error {
	it := s.view.it
	for ok := s.walk.first(); ok; ok = s.walk.next(ok) {
		key, rev, err := parseDataKey(it.Key())
		if err != nil {
			return err
		}
		if s.full() { // never true at the first key
			s.walk.pass(key)
			s.resume = bytes.Clone(s.previous)
			return nil
		}
		s.visits--
		s.current = append(s.current[:0], key...)
		fits := true
		if rev > s.options.At {
			s.walk.pass(s.current)
			ok = it.SeekLT(s.seekKey())
		} else {
			fits, ok, err = s.takeNewest(rev)
		}
		if err != nil {
			return err
		}
		if !fits {
			s.resume = bytes.Clone(s.previous)
			return nil
		}
		s.previous, s.current = s.current, s.previous
	}
	return nil
}

// takeNewest adds the newest visible version of s.current to the page. The iterator is at the
// key's oldest version, which is visible. It leaves the iterator at the next lower key, and
// ok reports whether there is one.
//
// The oldest version cannot be a marker that shows a value: the version that holds the
// value would be older.
func (s *scan) takeNewest(rev shard.Revision) (fits, ok bool, err error) {
	it := s.view.it
	h, value, err := s.read(s.current, rev)
	if err != nil {
		return false, false, err
	}
	// Copy the value before the iterator moves on to find out whether this is the newest
	// version.
	row := s.copyRow(s.current, value, rev, h.KeyMeta)
	ok = it.Prev()
	if ok {
		above, _, err := parseDataKey(it.Key())
		if err != nil {
			return false, false, err
		}
		if bytes.Equal(above, s.current) {
			s.dropRow(row)
			if rev, err = s.seekVisible(); err != nil {
				return false, false, err
			}
			if h, value, err = s.read(s.current, rev); err != nil {
				return false, false, err
			}
			if value, rev, err = s.resolve(&h, s.current, value, rev); err != nil {
				return false, false, err
			}
			row = s.copyRow(s.current, value, rev, h.KeyMeta)
			ok = it.SeekLT(s.seekKey())
		}
	}
	if h.ValueRevision != 0 {
		return false, false, fmt.Errorf("a key at revision %d: %w", rev, malformed("a marker refers to a missing version"))
	}
	if h.Tombstone {
		s.walk.passDead(s.current, rev)
		s.dropRow(row)
		return true, ok, nil
	}
	s.walk.pass(s.current)
	return s.add(row), ok, nil
}

// seekVisible moves the iterator to the newest visible version of s.current, which has one, and returns its revision.
func (s *scan) seekVisible() (shard.Revision, error) {
	it := s.view.it
	for target := s.seekKey(); it.SeekGE(target); target = appendVersionKey(s.seekBuffer[:0], s.current, s.options.At) {
		_, rev, err := parseDataKey(it.Key())
		if err != nil || rev <= s.options.At {
			return rev, err
		}
		s.walk.pass(s.current) // it is not dead, whatever the visible version is
	}
	return 0, cmp.Or(it.Error(), malformed("key %x has lost its versions", s.current))
}

// seekKey returns the data key of s.current, which sorts before all of its versions.
func (s *scan) seekKey() []byte {
	s.seekBuffer = appendDataKey(s.seekBuffer[:0], s.current)
	return s.seekBuffer
}

// take adds the version at the iterator as a row, unless it is a tombstone. It returns the
// key if the row does not fit into the page.
func (s *scan) take(key []byte, rev shard.Revision) (left []byte, err error) {
	if s.countOnly {
		return nil, s.countKey(key, rev)
	}
	if s.eachSize != nil {
		return nil, s.sizeKey(key, rev)
	}
	h, value, err := s.read(key, rev)
	if err != nil {
		return nil, err
	}
	if h.Tombstone {
		s.walk.passDead(key, rev)
		return nil, nil
	}
	s.walk.pass(key)
	if h.ValueRevision != 0 {
		s.current = append(s.current[:0], key...) // key aliases the iterator, which is about to move
		key = s.current
	}
	if value, rev, err = s.resolve(&h, key, value, rev); err != nil {
		return nil, err
	}
	if !s.add(s.copyRow(key, value, rev, h.KeyMeta)) {
		return key, nil
	}
	return nil, nil
}

// countKey counts the key of the version at the iterator, unless that is a tombstone.
func (s *scan) countKey(key []byte, rev shard.Revision) (err error) {
	tombstone := false
	if s.versioned {
		tombstone, err = s.walk.passVersion(key, rev)
	} else {
		s.walk.pass(key)
	}
	if !tombstone {
		s.count++
		if s.eachKey != nil {
			s.eachKey(key)
		}
	}
	return err
}

func (s *scan) read(key []byte, rev shard.Revision) (h VersionHeader, value []byte, err error) {
	h, value, err = s.view.readRow(key, rev, s.options.KeysOnly)
	if err != nil {
		return h, nil, fmt.Errorf("a key at revision %d: %w", rev, err)
	}
	if s.options.KeysOnly {
		value = nil
	}
	return h, value, nil
}

// resolve returns the value and revision that a version shows. For a marker it moves the
// iterator to the version that holds the value, and sets h to its header.
func (s *scan) resolve(h *VersionHeader, key, value []byte, rev shard.Revision) ([]byte, shard.Revision, error) {
	if h.ValueRevision == 0 {
		return value, rev, nil
	}
	marked, value, err := s.view.markedValue(key, h.ValueRevision, s.options.KeysOnly)
	if err != nil {
		return nil, 0, fmt.Errorf("a key at revision %d: %w", rev, err)
	}
	if s.options.KeysOnly {
		value = nil
	}
	rev, *h = h.ValueRevision, marked
	return value, rev, nil
}

// fits reports whether the page has room for a row of n bytes. The first row always fits.
func (s *scan) fits(n int) bool { return len(s.rows) == 0 || s.bytes+n <= s.options.BytesMax }

// add adds a row if it fits.
func (s *scan) add(row shard.Row) bool {
	n := len(row.Key) + len(row.Value)
	if !s.fits(n) {
		return false
	}
	s.bytes += n
	s.rows = append(s.rows, row)
	return true
}

// arenaBytes is the size of the first allocation that rows share. Later ones are larger.
const arenaBytes = 16 << 10

// copyRow copies a row out of the iterator's buffers. Of a row that does not fit only the lengths are valid.
func (s *scan) copyRow(key, value []byte, rev shard.Revision, meta shard.KeyMeta) shard.Row {
	n := len(key) + len(value)
	if !s.fits(n) {
		return shard.Row{Key: key, Value: value}
	}
	if cap(s.arena)-len(s.arena) < n {
		useful := s.options.BytesMax // the next page reuses the last arena
		if s.options.Memory == nil {
			useful -= s.bytes
		}
		s.arena = make([]byte, 0, max(n, min(max(arenaBytes, 2*cap(s.arena)), keptArenaBytes, useful)))
	}
	at := len(s.arena)
	s.arena = append(append(s.arena, key...), value...)
	kept := s.arena[at : at+n : at+n]
	return shard.Row{Key: kept[:len(key):len(key)], Value: kept[len(key):], Revision: rev, KeyMeta: meta}
}

// dropRow undoes the last copyRow, whose row was not added.
func (s *scan) dropRow(row shard.Row) {
	if n := len(row.Key) + len(row.Value); s.fits(n) {
		s.arena = s.arena[:len(s.arena)-n]
	}
}
