package machine

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// rowOptions select the rows of an iterator.
type rowOptions struct {
	span     shard.Span
	at       shard.Revision
	reverse  bool   // from span.End down to span.Start
	keysOnly bool   // rows without values
	expected uint64 // how many rows the caller needs, at most
}

// rowIterator returns the keys of a span that have a value at a revision, in order. It
// merges the committed view with what the turn has written.
type rowIterator struct {
	m *Machine
	rowOptions

	batch     batchIterator
	written   *version // the next one of batch; nil: not read, or batch has ended
	batchEnds bool

	page   []shard.Row // the rest of a page of the view
	paged  bool        // a page was read
	resume []byte      // of the next page
}

func (m *Machine) rows(o rowOptions) *rowIterator {
	return &rowIterator{m: m, rowOptions: o, batch: m.turn.versions.iterator(o.span, o.at, o.reverse)}
}

// next returns the next row, or nil at the end of the span. The caller owns the row.
func (it *rowIterator) next() (*shard.Row, error) {
	for {
		if err := it.fill(); err != nil {
			return nil, err
		}
		w := it.written
		order := 0 // of the next row of the view and the next one of the turn; negative: the former is first
		switch {
		case len(it.page) == 0 && w == nil:
			return nil, nil
		case len(it.page) == 0:
			order = 1
		case w == nil:
			order = -1
		default:
			if order = bytes.Compare(it.page[0].Key, w.key); it.reverse {
				order = -order
			}
		}
		if order <= 0 {
			row := &it.page[0]
			it.page = it.page[1:]
			if order < 0 {
				return row, nil
			}
		}
		it.written = nil
		if !w.header.Tombstone {
			return it.rowOf(w)
		}
	}
}

// rowOf returns the row of a version that the turn has written.
func (it *rowIterator) rowOf(w *version) (*shard.Row, error) {
	v := *w
	if w.header.Marker {
		var err error
		if v, err = it.m.valueVersionAt(w.key, it.at); err != nil {
			return nil, err
		}
	}
	row := &shard.Row{Key: bytes.Clone(v.key), Revision: v.rev, KeyMeta: v.header.KeyMeta}
	if !it.keysOnly {
		row.Value = bytes.Clone(v.value)
	}
	return row, nil
}

// fill reads the next key of both sources, unless it is read or there is none.
func (it *rowIterator) fill() error {
	if it.written == nil && !it.batchEnds {
		it.written = it.batch.next()
		it.batchEnds = it.written == nil
	}
	// A page may be empty and not the last one: it has passed many tombstones.
	for len(it.page) == 0 && (!it.paged || it.resume != nil) {
		span := it.span
		switch {
		case !it.paged:
		case it.reverse:
			span.End = it.resume
		default:
			span.Start = it.resume
		}
		page, resume, err := it.m.rangeView().Scan(storage.ScanOptions{Span: span, At: it.at, Reverse: it.reverse,
			KeysOnly: it.keysOnly, RowsMax: int(min(it.expected, shard.PageRowsMax))})
		if err != nil {
			return err
		}
		it.page, it.resume = page, resume
		it.paged = true
	}
	return nil
}
