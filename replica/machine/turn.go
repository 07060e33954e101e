package machine

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// turn contains what the current turn has written and not yet published, on top of a view of what
// was committed before it. A batch cannot be read: without this, two increments in one turn
// would both count from the same value. Its size is bounded by what a group applies in one
// turn.
type turn struct {
	view     Reader                      // opened by the first look-up of the turn
	versions batchIndex                  // of versioned keys
	values   map[string]unversionedValue // of unversioned keys
	undo     []undoRecord                // what the current entry has replaced in values

	operations int          // applied so far
	recorded   []dryOutcome // by a dry run of the turn; of the operations that are yet to come

	beganRestore bool
}

type unversionedValue struct {
	value []byte
	found bool
}

type undoRecord struct {
	key      string
	replaced unversionedValue
	existed  bool // values had an element for key
}

func (t *turn) setUnversioned(key, value []byte, found bool) {
	if t.values == nil {
		t.values = make(map[string]unversionedValue)
	}
	replaced, existed := t.values[string(key)]
	t.undo = append(t.undo, undoRecord{string(key), replaced, existed})
	t.values[string(key)] = unversionedValue{value: value, found: found}
}

// beginEntry is called before the first operation of an entry.
func (t *turn) beginEntry() {
	clear(t.undo)
	t.undo = t.undo[:0]
}

// rollBackEntry forgets the writes of the current entry. The caller removes them from the
// batch. The view is closed, because no EndApply follows if the turn has no other entry.
func (t *turn) rollBackEntry() {
	t.closeView()
	t.versions.reread()
	for i := len(t.undo) - 1; i >= 0; i-- {
		u := &t.undo[i]
		if u.existed {
			t.values[u.key] = u.replaced
		} else {
			delete(t.values, u.key)
		}
	}
	t.beginEntry()
}

// closeView closes the view, which keeps files and memory alive while it is open.
func (t *turn) closeView() {
	if t.view != nil {
		_ = t.view.Close()
		t.view = nil
	}
}

func (t *turn) reset() {
	t.closeView()
	t.versions, t.beganRestore, t.operations = batchIndex{}, false, 0
	t.recorded = nil
	clear(t.values)
	t.beginEntry()
}

// committed returns the view of what was committed before the turn.
func (m *Machine) committed() Reader {
	if m.turn.view == nil {
		m.turn.view = m.openView()
	}
	return m.turn.view
}

// rangeView is committed for the walk of a range. A dry run takes a new view: only that jumps over the deleted keys
// which earlier walks have passed.
func (m *Machine) rangeView() Reader {
	if m.isDryRun {
		m.turn.closeView()
	}
	return m.committed()
}

// getUnversioned returns the value of an unversioned key after the operations applied so
// far. It is valid until the next look-up.
func (m *Machine) getUnversioned(key []byte) (value []byte, found bool, err error) {
	if v, ok := m.turn.values[string(key)]; ok {
		return v.value, v.found, nil
	}
	value, _, found, err = m.committed().Get(key, shard.MaxRevision)
	return value, found, err
}

// versionAt returns the newest version of a key at or below a revision, among those that were
// applied so far. It may be a tombstone. The value is valid until the next look-up.
func (m *Machine) versionAt(key []byte, at shard.Revision) (v version, found bool, err error) {
	// All versions of this turn are newer than those before it.
	if v := m.turn.versions.versionAt(key, at); v != nil {
		return *v, true, nil
	}
	h, value, rev, found, err := m.committed().VersionAt(key, at)
	return version{key: key, value: value, rev: rev, header: h}, found, err
}

// valueVersionAt returns the version with the value that a key has at a revision. It is zero if the key has none.
func (m *Machine) valueVersionAt(key []byte, at shard.Revision) (version, error) {
	v, found, err := m.versionAt(key, at)
	if err != nil || !found || v.header.Tombstone {
		return version{}, err
	}
	if origin := v.header.ValueRevision; origin != 0 {
		if v, found, err = m.versionAt(key, origin); err != nil {
			return version{}, err
		}
		if !found || v.rev != origin {
			return version{}, fmt.Errorf("%w: a key has a marker that names revision %d, which does not exist", shard.ErrMalformed, origin)
		}
	}
	return v, nil
}

// keyMeta returns what the newest value of a key records about it; zero if it has none.
func (m *Machine) keyMeta(key []byte) (shard.KeyMeta, error) {
	if m.Recent != nil {
		if _, meta, known := m.Recent.Get(key); known {
			return meta, nil
		}
	}
	v, err := m.valueVersionAt(key, shard.MaxRevision)
	return v.header.KeyMeta, err
}

// findOp returns the newest revision above another at which op wrote a key, or 0.
func (m *Machine) findOp(key []byte, op shard.OpID, above shard.Revision) (shard.Revision, error) {
	if rev := m.turn.versions.findOp(key, op, above); rev != 0 {
		return rev, nil
	}
	rev, _, err := m.committed().FindOp(key, op, above)
	return rev, err
}

// findOpInSpan returns the newest revision above another at which op wrote keys of a span,
// and the number of those keys.
func (m *Machine) findOpInSpan(span shard.Span, op shard.OpID, above shard.Revision) (rev shard.Revision, keys int, err error) {
	// All writes of an operation are in one turn.
	if rev, keys = m.turn.versions.findOpInSpan(span, op, above); keys > 0 {
		return rev, keys, nil
	}
	return m.rangeView().FindOpInSpan(span, op, above)
}

// writtenBetween returns nil, or any key of a span that was written or deleted above one revision and not above
// another. Markers do not count.
func (m *Machine) writtenBetween(span shard.Span, above, upTo shard.Revision) (key []byte, err error) {
	if key := m.turn.versions.writtenBetween(span, above, upTo); key != nil {
		return bytes.Clone(key), nil
	}
	return m.rangeView().WrittenBetween(span, above, upTo)
}

// version is a version that the turn has written, or that was read. It does not own its
// slices.
type version struct {
	key, value []byte
	rev        shard.Revision
	header     storage.VersionHeader
}

func (v *version) attachedAt() shard.Revision { return v.header.AttachedAt(v.rev) }

func (v *version) row() shard.Row {
	return shard.Row{Value: v.value, Revision: v.rev, KeyMeta: v.header.KeyMeta}
}
