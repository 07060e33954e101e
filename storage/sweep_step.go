package storage

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// Bounds of one step of a sweep, besides the number of its keys.
const (
	sweepStepBytesMax  = 256 << 10 // of the keys
	sweepStepVisitsMax = 50_000    // keys that are looked at, also deleted ones
)

// NextSweepStep returns the step that follows the cursor of a sweep. It deletes at most keysMax keys, which is at least 1, and
// always moves the cursor. The view was opened after the sweep was published with that cursor.
func (v *View) NextSweepStep(p *shard.Part, keysMax int) (shard.Command, error) {
	l := sweepListing{view: v, sweep: p, keysLeft: keysMax, bytesLeft: sweepStepBytesMax, visitsLeft: sweepStepVisitsMax}
	list := l.listValues
	if p.Lease() != 0 {
		list = l.listLeased
	}
	for _, span := range p.Unswept() {
		if l.full() {
			return p.Step(l.keys, span.Start), nil
		}
		if next, err := list(span); err != nil || next != nil {
			return p.Step(l.keys, next), err
		}
	}
	return p.Step(l.keys, nil), nil
}

// sweepListing collects the keys of one step. Its list methods return the first key of their span that they have not handled,
// or nil.
type sweepListing struct {
	view  *View
	sweep *shard.Part

	keys                            shard.SweptKeys
	last                            []byte // of keys
	keysLeft, bytesLeft, visitsLeft int
}

func (l *sweepListing) full() bool { return l.keysLeft <= 0 || l.bytesLeft <= 0 || l.visitsLeft <= 0 }

func (l *sweepListing) add(key []byte) {
	l.keys = l.keys.Append(l.last, key)
	l.last = append(l.last[:0], key...)
	l.keysLeft--
	l.bytesLeft -= len(key)
}

// listValues lists the keys that have a value from before the sweep's revision. It fetches none.
func (l *sweepListing) listValues(span shard.Span) (next []byte, err error) {
	w, err := l.view.newWalk(span, shard.MaxRevision, false)
	if err != nil {
		return nil, err
	}
	it := l.view.it
	for ok := w.first(); ok; ok = w.next(it.NextPrefix()) {
		key, rev, err := parseDataKey(it.Key())
		if err != nil {
			return nil, err
		}
		if l.full() {
			w.pass(key)
			return bytes.Clone(key), nil
		}
		l.visitsLeft--
		tombstone, err := w.passVersion(key, rev)
		if err != nil {
			return nil, err
		}
		if tombstone {
			continue
		}
		own, err := l.isOwnWrite(key, rev)
		if err != nil {
			return nil, err
		}
		if !own {
			l.add(key)
		}
	}
	return nil, it.Error()
}

// isOwnWrite reports whether the sweep's transaction has written the value at the iterator's position, which then stays
// (shard.BatchOp.SkipsWritten). Its marker has the same revision, but stands for an older value.
func (l *sweepListing) isOwnWrite(key []byte, rev shard.Revision) (bool, error) {
	if rev != l.sweep.SweepRevision() {
		return false, nil
	}
	o, err := l.view.outline(key, rev)
	return !o.marker, err
}

// listLeased lists the keys of the sweep's lease. It checks each entry of the lease index against the data.
func (l *sweepListing) listLeased(span shard.Span) (next []byte, err error) {
	candidates, next, err := l.readLeaseIndex(span)
	if err != nil {
		return nil, err
	}
	for _, key := range candidates {
		lease, attached, err := l.view.LeaseOf(key)
		if err != nil {
			return nil, err
		}
		if l.sweep.DeletesValue(lease, attached) {
			l.add(key)
		}
	}
	return next, nil
}

// readLeaseIndex returns as many keys of a span with entries for the sweep's lease as the step has room for.
func (l *sweepListing) readLeaseIndex(span shard.Span) (keys [][]byte, next []byte, err error) {
	v, lease := l.view, l.sweep.Lease()
	if err := v.prepareSpan(span); err != nil {
		return nil, nil, err
	}
	v.it.SetBounds(leaseEntryBound(shard.LeasedKey{Lease: lease, Key: span.Start}), leaseEntryBound(shard.LeasedKey{Lease: lease, Key: span.End}))
	v.bounded = true
	size := 0
	for ok := v.it.First(); ok; ok = v.it.NextPrefix() {
		x, err := parseLeaseEntry(v.it.Key())
		if err != nil {
			return nil, nil, err
		}
		if len(keys) >= min(l.keysLeft, l.visitsLeft) || size >= l.bytesLeft {
			next = x.Key
			break
		}
		keys, size = append(keys, x.Key), size+len(x.Key)
	}
	l.visitsLeft -= len(keys)
	return keys, next, v.it.Error()
}
