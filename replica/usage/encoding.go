package usage

// The encodings are of cluster version 7, and ReadPieces is of version 15. Numbers are uvarints, and byte strings have
// their length in front.
//
//	request        format(1) read(1) query, and for ReadPieces pieceBytes
//	query          prefix separator depth top
//	outline        format(1), then for each piece: end keys bytes deviation
//	page           format(1) node
//	node           keys bytes directKeys directBytes children, then for each child: name node
//	continuation   format(1) query revision resume node
//
// A name is what the prefix of a child adds to that of its parent.

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

const format = 1

// Read is what a shard is asked for.
type Read byte

const (
	ReadOutline Read = 1 // pieces
	ReadPage    Read = 2 // a tree, in which a large value may count some bytes too many, because it is not fetched
	ReadExact   Read = 3 // a tree
	ReadPieces  Read = 4 // pieces from a walk as that of ReadPage; see Piece.EndsBefore
)

// Request is the Value of a command of shard.KindUsage.
type Request struct {
	Read Read
	Query
	PieceBytes uint64 // of ReadPieces
}

// AppendRequest appends the encoding of q to b.
func AppendRequest(b []byte, q Request) []byte {
	b = appendQuery(append(b, format, byte(q.Read)), q.Query)
	if q.Read == ReadPieces {
		b = codec.AppendUvarints(b, q.PieceBytes)
	}
	return b
}

func appendQuery(b []byte, q Query) []byte {
	b = codec.AppendBytes(codec.AppendBytes(b, q.Prefix), q.Separator)
	return codec.AppendUvarints(b, uint64(q.Depth), uint64(q.Top))
}

// DecodeRequest returns a request that has passed its Check, and aliases b.
func DecodeRequest(b []byte) (Request, error) {
	r := codec.NewReader(b)
	r.Format(format)
	number := func() int { return int(min(r.Uvarint(), ListedMax+1)) }
	q := Request{Read: Read(r.Byte())}
	q.Query = Query{Prefix: r.Bytes(), Separator: r.Bytes(), Depth: number(), Top: number()}
	if q.Read == ReadPieces {
		q.PieceBytes = r.Uvarint()
	}
	if q.Read < ReadOutline || q.Read > ReadPieces {
		r.Fail("read %d", q.Read)
	}
	if err := q.Check(); err != nil {
		r.Fail("%v", err)
	}
	return q, r.Done()
}

// AppendOutline appends the encoding of pieces, each of which begins at the end of the one before.
func AppendOutline(b []byte, pieces []Piece) []byte {
	b = append(b, format)
	for _, p := range pieces {
		b = codec.AppendUvarints(codec.AppendBytes(b, p.End), p.Keys, p.Bytes, p.Deviation)
	}
	return b
}

// DecodeOutline returns the pieces at the start of a span. They alias b and span.
func DecodeOutline(b []byte, span shard.Span) (pieces []Piece, err error) {
	r := codec.NewReader(b)
	for r.Format(format); r.Len() > 0; {
		p := Piece{Span: shard.Span{Start: span.Start, End: r.Bytes()}, Size: readSize(&r), Deviation: r.Uvarint()}
		if !p.Valid() || !span.Covers(p.Span) {
			r.Fail("a piece %v of the span %v", p.Span, span)
		}
		pieces, span.Start = append(pieces, p), p.End
	}
	return pieces, r.Done()
}

func readSize(r *codec.Reader) Size { return Size{r.Uvarint(), r.Uvarint()} }

// AppendPage appends the encoding of a tree.
func AppendPage(b []byte, t *Tree) []byte { return appendNode(append(b, format), t.Page()) }

func appendNode(b []byte, n *Node) []byte {
	b = codec.AppendUvarints(b, n.Keys, n.Bytes, n.Direct.Keys, n.Direct.Bytes, uint64(len(n.Children)))
	for _, c := range n.Children {
		b = appendNode(codec.AppendBytes(b, c.Prefix[len(n.Prefix):]), c)
	}
	return b
}

// DecodePage returns the root of a tree of a query, for Tree.Append.
func DecodePage(b []byte, q Query) (*Node, error) {
	r := newTreeReader(b, q)
	return r.node(q.Prefix, 0), r.Done()
}

// Bounds of a page. The children at both ends of each level come on top of those that may be listed.
const (
	pageNodesMax       = ListedMax + 2*DepthMax
	pagePrefixBytesMax = listedBytesMax + 2*DepthMax*(shard.KeyBytesMax+1)
)

// treeReader decodes no larger tree than Tree.Page returns.
type treeReader struct {
	codec.Reader
	query              Query
	nodes, prefixBytes int
}

func newTreeReader(b []byte, q Query) *treeReader {
	r := &treeReader{Reader: codec.NewReader(b), query: q}
	r.Format(format)
	return r
}

func (r *treeReader) node(prefix []byte, depth int) *Node {
	n := &Node{Prefix: prefix, Size: readSize(&r.Reader)}
	left := n.Size
	take := func(s Size) {
		if s.Keys > left.Keys || s.Bytes > left.Bytes {
			r.Fail("a prefix is smaller than its contents")
		}
		left.Keys, left.Bytes = left.Keys-s.Keys, left.Bytes-s.Bytes
	}
	n.Direct = readSize(&r.Reader)
	take(n.Direct)
	for children := r.Uvarint(); children > 0 && r.Err() == nil; children-- {
		child := slices.Concat(prefix, r.Bytes())
		r.nodes, r.prefixBytes = r.nodes+1, r.prefixBytes+len(child)
		switch k := len(n.Children); {
		case depth == r.query.Depth || r.nodes > pageNodesMax || r.prefixBytes > pagePrefixBytesMax || len(child) > shard.KeyBytesMax+1:
			r.Fail("a tree is too large")
		case len(r.query.childOf(prefix, child)) != len(child) || k > 0 && bytes.Compare(n.Children[k-1].Prefix, child) >= 0:
			r.Fail("a child outside its prefix")
		default:
			n.Children = append(n.Children, r.node(child, depth+1))
			take(n.Children[k].Size)
		}
	}
	return n
}

// Walk is a walk of all keys of a query, between two pages. The caller of the RPC keeps it, so that any node can go on with it.
type Walk struct {
	Revision shard.Revision
	Resume   []byte // the start of the next page
	Tree     *Tree  // of the keys before
}

// ContinuationBytesMax bounds the encoding of a Walk.
const ContinuationBytesMax = 640 << 10

// AppendContinuation appends the encoding of w to b.
func AppendContinuation(b []byte, w Walk) []byte {
	b = codec.AppendUvarints(appendQuery(append(b, format), w.Tree.query), uint64(w.Revision))
	return appendNode(codec.AppendBytes(b, w.Resume), w.Tree.Page())
}

// DecodeContinuation returns a walk that goes on within the span of a query. It aliases b.
func DecodeContinuation(b []byte, q Query) (Walk, error) {
	r := newTreeReader(b, q)
	if want := appendQuery(nil, q); !bytes.Equal(r.Take(uint64(len(want))), want) {
		r.Fail("another query")
	}
	w := Walk{Revision: shard.Revision(r.Uvarint()), Resume: r.Bytes()}
	if w.Revision == 0 || w.Revision >= shard.MaxRevision || !q.Span().Contains(w.Resume) {
		r.Fail("a walk at revision %d and a key of %d bytes", w.Revision, len(w.Resume))
	}
	w.Tree = &Tree{query: q, root: r.node(q.Prefix, 0)}
	return w, r.Done()
}
