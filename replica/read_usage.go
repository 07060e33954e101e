package replica

import (
	"bytes"

	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

// outlinePiecesMax ends a page of an outline. With the longest keys that is 1 MiB.
const outlinePiecesMax = 128

// usagePage serves a KindUsage within the shard's span, like a page of a scan.
func (rd *read) usagePage(v view, span shard.Span, at shard.Revision) (res shard.Result, err error) {
	c := &rd.command
	span = shard.Span{Start: c.Start, End: shard.MinKey(c.End, span.End)}
	q, err := usage.DecodeRequest(c.Value)
	if err != nil {
		return res, &shard.InvalidError{Field: "usage", Reason: "cannot be decoded: " + err.Error()}
	}
	if !q.Span().Covers(span) {
		return res, &shard.InvalidError{Field: "range", Reason: "has keys without the prefix"}
	}
	var pieces []usage.Piece
	switch q.Read {
	case usage.ReadOutline:
		pieces, res.Resume, err = rd.outline(v, span, at)
		res.Value = usage.AppendOutline(nil, pieces)
	case usage.ReadPieces:
		pieces, res.Resume, err = rd.r.store.walkFinePieces(v, span, at, q.PieceBytes)
		res.Value = usage.AppendOutline(nil, pieces)
	default:
		t := usage.NewTree(q.Query)
		res.Resume, err = rd.r.store.walkSizes(v, span, at, q.Read == usage.ReadExact, t.Add)
		res.Value = usage.AppendPage(nil, t)
	}
	switch {
	case err == errIndexNotBuilt:
		return shard.Result{}, err
	case err != nil:
		return shard.Result{}, &shard.InternalError{Reason: "reading the store: " + err.Error()}
	case res.Resume == nil && bytes.Compare(span.End, c.End) < 0:
		res.Resume = span.End
	}
	res.Revision = at
	return res, nil
}

// outline returns pieces from the start of a span. It takes from the index what that has, and walks or waits for the rest as
// countWithIndex does.
func (rd *read) outline(v view, span shard.Span, at shard.Revision) (pieces []usage.Piece, resume []byte, err error) {
	r := rd.r
	x := r.counts.Index()
	if x == nil {
		pieces, resume, err = r.store.walkPieces(nil, v, span, at)
		if len(pieces) > 0 && pieces[0].Keys > r.store.cfg.Counts.IndexedKeysMin() {
			r.group.RunOnTurn(r.openCountIndex, func(error) {})
		}
		return pieces, resume, err
	}
	// Both ends of the span may cut a segment. Further gaps are rare, and get pages of their own.
	const gapsMax = 2
	for gaps, rest := 0, span; bytes.Compare(rest.Start, rest.End) < 0; gaps++ {
		indexed, gap := x.Outline(pieces, rest, at, outlinePiecesMax)
		switch pieces = indexed; {
		case gap == nil:
			return pieces, nil, nil
		case gaps == gapsMax || len(pieces) >= outlinePiecesMax:
			return pieces, gap.Start, nil
		case gap.Unbuilt && (len(pieces) > 0 || rd.buildWait == keycount.WaitedTooLong):
			return pieces, gap.Start, nil
		case gap.Unbuilt && rd.buildWait == keycount.NotWaited:
			return nil, nil, errIndexNotBuilt
		}
		if pieces, resume, err = r.store.walkPieces(pieces, v, gap.Span, at); err != nil || resume != nil {
			return pieces, resume, err
		}
		rest.Start = gap.End
	}
	return pieces, nil, nil
}

// walkPieces walks one page, and appends it as pieces of the size of segments.
func (s *Store) walkPieces(pieces []usage.Piece, v view, span shard.Span, at shard.Revision) (_ []usage.Piece, resume []byte, err error) {
	isFull := func(p *usage.Piece, _ []byte, _ int) bool { return p.Keys == uint64(s.cfg.Counts.SegmentKeys) }
	return s.appendWalked(pieces, v, span, at, isFull)
}

// walkFinePieces returns a page of usage.ReadPieces.
func (s *Store) walkFinePieces(
	v view, span shard.Span, at shard.Revision, pieceBytes uint64,
) (pieces []usage.Piece, resume []byte, err error) {
	ended := 0
	pieces, resume, err = s.appendWalked(nil, v, span, at, func(p *usage.Piece, key []byte, size int) bool {
		ends := ended < outlinePiecesMax && p.EndsBefore(key, size, pieceBytes)
		if ends {
			ended++
		}
		return ends
	})
	if len(pieces) > outlinePiecesMax { // the last one has all the rest
		return pieces[:outlinePiecesMax], pieces[outlinePiecesMax].Start, err
	}
	return pieces, resume, err
}

// appendWalked walks one page, and appends it as pieces. endsBefore is asked before each key is added to one.
func (s *Store) appendWalked(
	pieces []usage.Piece, v view, span shard.Span, at shard.Revision,
	endsBefore func(p *usage.Piece, key []byte, size int) bool,
) (_ []usage.Piece, resume []byte, err error) {
	p := usage.Piece{Span: span}
	resume, err = s.walkSizes(v, span, at, false, func(key []byte, size int) {
		if endsBefore(&p, key, size) {
			p.End = bytes.Clone(key)
			pieces, p = append(pieces, p), usage.Piece{Span: shard.Span{Start: p.End, End: span.End}}
		}
		p.Keys, p.Bytes = p.Keys+1, p.Bytes+uint64(size)
	})
	if resume != nil {
		p.End = resume
	}
	if !p.Valid() { // the page has ended within the versions of its first key
		return pieces, resume, err
	}
	return append(pieces, p), resume, err
}

// walkSizes is View.SizesAt, and counts the keys for the metrics.
func (s *Store) walkSizes(v view, span shard.Span, at shard.Revision, exact bool, each func(key []byte, size int)) (resume []byte, err error) {
	keys := uint64(0)
	resume, err = v.SizesAt(span, at, exact, func(key []byte, size int) {
		keys++
		each(key, size)
	})
	addTo(&s.stats.KeysWalked, keys)
	return resume, err
}
