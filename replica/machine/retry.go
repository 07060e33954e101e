package machine

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Exactly-once is explained in doc.go. Invariant: the look-up of an earlier attempt depends
// on no version that some replicas may have removed already. Above the GC threshold all
// versions exist. At or below it, each key keeps its newest version that is not a marker, unless
// that is a tombstone. So every state from the GC threshold on can be evaluated, and an
// attempt whose start revision is not below the threshold needs no other state.

var (
	errOperationIDReused = &shard.InvalidError{Field: "operation", Reason: "ID was used before for something else"}
	errStartRevision     = &shard.InvalidError{Field: "start revision", Reason: "is not below the revisions that the operation may have"}
	errTooOld            = &shard.OutcomeLostError{Reason: "it is older than the retention"}
)

// earlierResult returns the result of an earlier attempt of the operation, or the reason
// why it cannot be found. If decided is false there was none, and the command is executed.
func (m *Machine) earlierResult(h *Header, c *shard.Command) (res raftgroup.Result, decided bool, err error) {
	switch {
	case c.StartRevision >= h.Revision:
		// The session cannot have known a revision that was allocated after it made the
		// operation. The look-up would miss the operation's own versions.
		return raftgroup.Result{Err: errStartRevision}, true, nil
	case c.StartRevision < m.state.GCThreshold:
		return raftgroup.Result{Err: errTooOld}, true, nil
	}
	rev, keys, err := m.findEarlierWrites(c)
	if err != nil || keys == 0 {
		return raftgroup.Result{}, false, err
	}
	e, err := m.evaluate(c, rev-1, rev)
	if err != nil {
		return raftgroup.Result{}, false, err
	}
	if e.refusal == shard.ErrCompacted {
		return raftgroup.Result{Err: &shard.OutcomeLostError{Reason: "what it compares is older than the retention"}}, true, nil
	}
	same, err := m.wasWritten(c, &e, rev, keys)
	if err != nil {
		return raftgroup.Result{}, false, err
	}
	if !same {
		return raftgroup.Result{Err: errOperationIDReused}, true, nil
	}
	return e.result(rev), true, nil
}

// findEarlierWrites returns the newest revision above the operation's start revision at
// which it wrote, and the number of keys, 0 if it wrote none. It looks at the keys of both
// lists of a batch, because the earlier attempt may have executed either.
func (m *Machine) findEarlierWrites(c *shard.Command) (rev shard.Revision, keys int, err error) {
	if c.IsOrdered() {
		return m.findEarlierOrdered(c)
	}
	// A large delete is always a transaction, which leaves a version at its anchor. Its ranges are too wide to look through.
	if c.Kind == shard.KindPut || c.Kind == shard.KindDelete || c.DeletesAll() {
		if rev, err = m.findOp(c.RoutingKey(), c.Op, c.StartRevision); rev != 0 {
			keys = 1
		}
		return rev, keys, err
	}
	for _, w := range c.WrittenKeys() {
		var wrote shard.Revision
		n := 1
		if w.End == nil {
			wrote, err = m.findOp(w.Start, c.Op, c.StartRevision)
		} else {
			wrote, n, err = m.findOpInSpan(shard.Span(w), c.Op, c.StartRevision)
		}
		switch {
		case err != nil:
			return 0, 0, err
		case wrote > rev:
			rev, keys = wrote, n
		case wrote == rev && wrote != 0:
			keys += n
		}
	}
	return rev, keys, nil
}

// wasWritten reports whether the operation wrote at rev what the effect says and nothing
// else, or its marker if the effect writes nothing. keys is the number of keys that it
// wrote there. If not, its ID was used for two operations, and the outcome of the other one
// is not an answer.
//
// A transaction that has not written its anchor has a marker there beside its writes. After a merge all its keys may lie in this shard.
func (m *Machine) wasWritten(c *shard.Command, e *effect, rev shard.Revision, keys int) (bool, error) {
	markers := keys - len(e.writes)
	if e.refusal != nil || markers < 0 || markers > 1 {
		return false, nil
	}
	if markers == 1 {
		v, found, err := m.versionAt(markerKey(c), rev)
		if err != nil || !found || v.rev != rev || v.header.Op != c.Op || !v.header.Marker {
			return false, err
		}
	}
	for i := range e.writes {
		o, rev := &e.writes[i], rev+shard.Revision(e.writes[i].Offset)
		v, found, err := m.versionAt(o.Key, rev)
		if err != nil {
			return false, err
		}
		want := storage.VersionHeader{Op: c.Op, Tombstone: o.Kind == shard.KindDelete, KeyMeta: v.header.KeyMeta}
		want.AttachRevision = attachRevision(o)
		if !found || v.rev != rev || v.header != want || v.header.Lease != o.Lease || !bytes.Equal(v.value, o.Value) {
			return false, nil
		}
	}
	return true, nil
}

// writeMarker records that a marked attempt has changed nothing (storage.VersionHeader).
// An operation that can only read has no marker: its attempts may get different answers,
// and none changes anything.
func (m *Machine) writeMarker(b *storage.Batch, rev shard.Revision, c *shard.Command) error {
	key := markerKey(c)
	if key == nil {
		return nil
	}
	v, err := m.valueVersionAt(key, shard.MaxRevision)
	if err != nil {
		return err
	}
	if v.rev >= rev { // a dry run may read what a snapshot has brought since
		return fmt.Errorf("%w: a marker at revision %d for a value at revision %d", shard.ErrMalformed, rev, v.rev)
	}
	m.writeVersion(b, rev, key, storage.VersionHeader{Op: c.Op, Tombstone: v.rev == 0, Marker: true, ValueRevision: v.rev}, nil)
	return nil
}

// markerKey returns the key for an operation's marker: its anchor, which
// findEarlierWrites looks at. It is the same for all attempts. For a range it is the start, which has no
// value if the range has no key. It returns nil if the operation can only read.
func markerKey(c *shard.Command) []byte {
	if !c.MayWrite() {
		return nil
	}
	return c.RoutingKey()
}
