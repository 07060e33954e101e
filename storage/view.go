package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/shard"
)

// View is a consistent view of all data at the moment when it was opened. Not safe for
// concurrent use.
//
// Opening a view costs as much as several gets, so use it for many reads. Close it soon:
// while it is open, the engine keeps old memtables and files.
//
// Keys in the system keyspace are unversioned, and their revision is 0.
//
// Errors that wrap shard.ErrMalformed are corruption. ErrReplaced means that a snapshot was
// being installed over the span when the view was opened: open another one. Other errors
// are those of the disk.
type View struct {
	it      *pebble.Iterator
	openErr error
	excised []keyBounds // spans that it may see without content; reads of them return ErrReplaced
	bounded bool        // the iterator has the bounds of a span or a key
	timed   bool        // DiskWait may depend on the real clock
	filters filterUse
	key     []byte
	keyEnd  []byte // memory for seekKey
	headers headerReader

	otherWait time.Duration        // the DiskWait of its clones, or that of a simulated disk
	admit     func(bytes int) bool // see AdmitValues; may be nil

	dead     *deadSpans // nil if the iterator may lack versions
	deadMark deadSpansMark
	ownDead  *deadSpans // what this view has learned; no commit changes it; nil if that is nothing
	edge     []byte     // memory for walks
}

var dataLower, dataUpper = dataBounds()

// NewView opens a view of all data as of now. If that fails, every read returns the error.
func (e *Engine) NewView() *View {
	for {
		ended, mark := e.excises.ended.Load(), e.dead.mark()
		filters := e.footprint.filters.current()
		it, err := e.db.NewIter(&pebble.IterOptions{LowerBound: dataLower, UpperBound: dataUpper,
			UseL6Filters: filters == allFilters})
		if err != nil {
			return &View{openErr: err}
		}
		if spans, known := e.excises.excisedSince(ended); known {
			return &View{it: it, excised: spans, dead: &e.dead, deadMark: mark, timed: !e.cfg.Simulated, filters: filters,
				otherWait: e.cfg.SimulatedDiskWait}
		}
		if err := it.Close(); err != nil {
			return &View{openErr: err}
		}
	}
}

// prepareSpan prepares the iterator for reading a span.
func (v *View) prepareSpan(span shard.Span) error {
	if v.openErr != nil {
		return v.openErr
	}
	lower, upper := spanBounds(span)
	if overlapsAny(v.excised, keyBounds{lower, upper}) {
		return ErrReplaced
	}
	v.it.SetBounds(lower, upper)
	v.bounded = true
	return nil
}

// DiskWait returns how long the view has spent reading blocks that were not cached. In a simulated engine it is
// Config.SimulatedDiskWait.
func (v *View) DiskWait() time.Duration {
	if !v.timed || v.it == nil {
		return v.otherWait
	}
	wait := v.otherWait + v.it.Stats().InternalStats.BlockReadDuration
	if v.headers.it != nil {
		wait += v.headers.it.Stats().InternalStats.BlockReadDuration
	}
	return wait
}

// ErrValueRefused says that the function of View.AdmitValues has refused a value. The view stays usable.
var ErrValueRefused = errors.New("the reader has no room for the value")

// AdmitValues makes VersionAt, Previous and ReadEvents call admit with the stored length of each version, before they
// fetch it from its blob file. If it returns false they fail with ErrValueRefused.
func (v *View) AdmitValues(admit func(bytes int) bool) { v.admit = admit }

// Close closes the view. It may be called twice.
func (v *View) Close() error {
	it := v.it
	v.it = nil
	if it == nil {
		return nil
	}
	return errors.Join(v.headers.close(), it.Close())
}

// Get returns the value of key at a revision, and the revision that wrote it; MaxRevision:
// the newest value. found is false if the key is missing or deleted. After a deletion rev
// is the tombstone's revision. value is valid until the next call.
func (v *View) Get(key []byte, at shard.Revision) (value []byte, rev shard.Revision, found bool, err error) {
	row, found, err := v.Row(key, at)
	return row.Value, row.Revision, found, err
}

// Row is Get with the key's KeyMeta. The row's key is the caller's slice.
func (v *View) Row(key []byte, at shard.Revision) (row shard.Row, found bool, err error) {
	row, _, found, err = v.row(key, at, false)
	return row, found, err
}

// row is Row, with the revision since which the key has its lease. With keyOnly the row may lack its value.
func (v *View) row(key []byte, at shard.Revision, keyOnly bool) (
	row shard.Row, attached shard.Revision, found bool, err error) {
	if err := v.prepareKey(key); err != nil {
		return row, 0, false, err
	}
	// A key without a suffix sorts before all versions, so the seek finds the newest one.
	if versioned(key) && at < shard.MaxRevision {
		v.key = appendVersionKey(v.key[:0], key, at)
	} else {
		v.key = appendDataKey(v.key[:0], key)
	}
	if !v.seekKey() {
		return row, 0, false, v.it.Error()
	}
	_, rev, err := parseDataKey(v.it.Key())
	if err != nil {
		return row, 0, false, err
	}
	h, value, err := v.readRow(key, rev, keyOnly)
	if err == nil && h.ValueRevision != 0 {
		rev = h.ValueRevision
		h, value, err = v.markedValue(key, rev, keyOnly)
	}
	if err != nil {
		return row, 0, false, fmt.Errorf("a key at revision %d: %w", rev, err)
	}
	if h.Tombstone {
		return shard.Row{Key: key, Revision: rev}, 0, false, nil
	}
	return shard.Row{Key: key, Value: value, Revision: rev, KeyMeta: h.KeyMeta}, h.AttachedAt(rev), true, nil
}

// read decodes the record at the iterator's position. value aliases it. An unversioned
// record has an empty header.
func (v *View) read(versioned bool) (h VersionHeader, value []byte, err error) {
	raw, err := v.it.ValueAndErr()
	if err != nil {
		return h, nil, err
	}
	if !versioned {
		value, err = decodeUnversioned(raw)
		return h, value, err
	}
	return decodeVersion(raw)
}

// markedValue returns the version that a marker of key refers to, and leaves the iterator
// there. value aliases the iterator's record. keyOnly is that of readRow.
func (v *View) markedValue(key []byte, rev shard.Revision, keyOnly bool) (h VersionHeader, value []byte, err error) {
	if _, err := v.seekMarked(key, rev); err != nil {
		return h, nil, err
	}
	return v.readRow(key, rev, keyOnly)
}

// seekMarked moves the iterator to the version that a marker of key refers to.
func (v *View) seekMarked(key []byte, rev shard.Revision) (versionOutline, error) {
	v.key = appendVersionKey(v.key[:0], key, rev)
	if !v.it.SeekGE(v.key) || !bytes.Equal(v.it.Key(), v.key) {
		return versionOutline{}, cmp.Or(v.it.Error(), malformed("a marker refers to a missing version"))
	}
	o, err := v.outline(key, rev)
	if err == nil && (o.tombstone || o.marker) {
		err = malformed("a marker refers to a tombstone or marker")
	}
	return o, err
}

// prepareKey prepares the iterator for reading one key.
func (v *View) prepareKey(key []byte) error {
	if v.openErr != nil {
		return v.openErr
	}
	if len(v.excised) > 0 {
		lower := appendDataKey(nil, key)
		upper := appendDataKey(nil, append(bytes.Clone(key), 0)) // the key that follows
		if overlapsAny(v.excised, keyBounds{lower, upper}) {
			return ErrReplaced
		}
	}
	if v.bounded {
		v.it.SetBounds(dataLower, dataUpper)
		v.bounded = false
	}
	return nil
}
