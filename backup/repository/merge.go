package repository

import (
	"bytes"
	"context"
	"errors"

	"github.com/kiloraft/kiloraft/backup/repository/internal/scratch"
)

// errStop is returned by a visitor that has seen enough.
var errStop = errors.New("stopped")

// A visitor is given keys in order, and may keep them. An error ends the visit, which returns it.
type visitor func(entry) error

// scan visits the keys in [start, end). If a range file is unreadable, it calls fallBack for its part of
// them, unless that is nil.
func (f *fold) scan(ctx context.Context, start, end []byte, visit visitor, fallBack func(Span, error) error) error {
	for _, r := range f.base.ranges[f.base.ranges.find(start):] {
		span, ok := r.clip(start, end)
		if !ok {
			break
		}
		keys, err := f.readRange(ctx, r)
		switch {
		case err == nil:
			err = f.merge(ctx, span, keys, visit)
		case isUnreadable(err) && fallBack != nil:
			err = fallBack(span, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// merge visits the keys of a span that lies within one range. An event replaces the key in the range file.
func (f *fold) merge(ctx context.Context, span Span, keys batch, visit visitor) error {
	cursor, err := f.store.Scan(span.Start, span.End)
	if err != nil {
		return tempDirError(err)
	}
	defer cursor.Close()
	m := merger{cursor: cursor, visit: visit}
	if m.next, err = nextEvent(cursor); err != nil {
		return err
	}
	for kv := range keys.rows() {
		if !span.contains(kv.Key) {
			continue
		}
		if err := m.visitEventsBelow(ctx, kv.Key); err != nil {
			return err
		}
		if bytes.Equal(m.next.Key, kv.Key) {
			continue
		}
		if err := visit(entry{kv, keys.leases.find(kv.Lease)}); err != nil {
			return err
		}
	}
	return m.visitEventsBelow(ctx, nil)
}

// A merger is the side of the events in a merge.
type merger struct {
	cursor *scratch.Cursor
	next   entry // it has no key at the end
	visit  visitor
	copies []byte // of keys and values, which the cursor overwrites
}

func (m *merger) visitEventsBelow(ctx context.Context, end []byte) (err error) {
	for m.next.Key != nil && below(m.next.Key, end) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if e := m.next; e.Version > 0 {
			e.Key, e.Value = m.clone(e.Key), m.clone(e.Value)
			if err := m.visit(e); err != nil {
				return err
			}
		}
		if m.next, err = nextEvent(m.cursor); err != nil {
			return err
		}
	}
	return nil
}

// clone allocates for many keys at once.
func (m *merger) clone(b []byte) []byte {
	const chunkBytesMax = 256 << 10
	if cap(m.copies)-len(m.copies) < len(b) {
		m.copies = make([]byte, 0, max(len(b), min(2*cap(m.copies)+1024, chunkBytesMax)))
	}
	start := len(m.copies)
	m.copies = append(m.copies, b...)
	return m.copies[start:len(m.copies):len(m.copies)]
}
