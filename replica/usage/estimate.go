package usage

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/shard"
)

// Piece is a span whose keys were counted, and whose bytes are estimated.
type Piece struct {
	shard.Span
	Size
	Deviation uint64 // the standard error of Bytes

	// Walked is the root of a Tree of the span, once the caller has walked it.
	Walked *Node
	chosen bool
}

// EndsBefore reports whether a piece of ReadPieces ends before the next key of its walk. So a piece with keys starts at
// the first one, and has either no more than pieceBytes or only that key.
func (p *Piece) EndsBefore(key []byte, size int, pieceBytes uint64) bool {
	if p.Keys == 0 {
		return !bytes.Equal(key, p.Start)
	}
	return p.Bytes+uint64(size) > pieceBytes
}

func (p *Piece) variance() float64 { return float64(p.Deviation) * float64(p.Deviation) }

// A prefix is small up to both of these.
const (
	SmallKeysMax  = 100_000
	SmallBytesMax = 64 << 20
)

const (
	// piecesMax bounds the memory of an estimate. Beyond some 100 million keys neighbours are joined.
	piecesMax      = 64 << 10
	piecesBytesMax = 16 << 20 // of their bounds

	// walkedKeysMax bounds the walks of a prefix that is not small. A walk counts as walkKeysMin at least, for its request.
	walkedKeysMax = 400_000
	walkKeysMin   = 256
	// searchedKeysMax is what the search for hidden children may walk, besides the pieces with a large fraction of the total.
	searchedKeysMax = 64_000
	// A walk may find a new child, whose ends the next round walks.
	roundsMax = 5

	largeFraction   = 0.01
	deviationWanted = 0.02
)

// Estimate sums up pieces, and chooses those to walk.
type Estimate struct {
	query      Query
	pieces     []*Piece // in order, and none without keys
	boundBytes int
	total      Size

	round      int
	walkedKeys uint64
	chosen     []*Piece // in this round
}

// NewEstimate returns an estimate without pieces. The query has passed its Check.
func NewEstimate(q Query) *Estimate { return &Estimate{query: q} }

// Add adds the next piece of the query's span, and keeps its bounds.
func (e *Estimate) Add(p Piece) {
	if p.Keys == 0 {
		return
	}
	e.total.add(p.Size)
	e.pieces, e.boundBytes = append(e.pieces, &p), e.boundBytes+len(p.End)
	if len(e.pieces) > piecesMax || e.boundBytes > piecesBytesMax {
		e.joinSmallPieces()
	}
}

// joinSmallPieces at least halves the pieces. Joining pairs instead would double the first ones again and again.
func (e *Estimate) joinSmallPieces() {
	keysMin := 4 * e.total.Keys / uint64(len(e.pieces))
	joined := e.pieces[:1]
	for _, p := range e.pieces[1:] {
		last := joined[len(joined)-1]
		if last.Keys >= keysMin {
			joined = append(joined, p)
			continue
		}
		e.boundBytes -= len(last.End)
		last.End, last.Deviation = p.End, uint64(math.Sqrt(last.variance()+p.variance()))
		last.add(p.Size)
	}
	e.pieces = slices.Clone(joined)
}

// Pieces returns the number of pieces that have keys.
func (e *Estimate) Pieces() int { return len(e.pieces) }

// Outline returns the pieces that have keys, in order.
func (e *Estimate) Outline() []Piece {
	outline := make([]Piece, len(e.pieces))
	for i, p := range e.pieces {
		outline[i] = *p
	}
	return outline
}

// Small reports whether all pieces are to be walked, with exact sizes.
func (e *Estimate) Small() bool {
	return e.total.Keys <= SmallKeysMax && e.total.Bytes <= SmallBytesMax
}

// NextWalks returns the pieces to walk next, the most useful first, or none at the end. The caller sets Walked in as many as it
// has time for.
func (e *Estimate) NextWalks() []*Piece {
	for e.chosen = nil; len(e.chosen) == 0 && e.round < roundsMax; e.round++ {
		switch {
		case e.Small():
			e.chosen, e.round = largestPieces(e.pieces), roundsMax
		case e.round == 0:
			e.chooseHiding()
		default:
			e.chooseForListed()
		}
	}
	return e.chosen
}

func largestPieces(pieces []*Piece) []*Piece {
	return slices.SortedStableFunc(slices.Values(pieces), func(a, b *Piece) int { return cmp.Compare(b.Bytes, a.Bytes) })
}

// choose reports false if the piece was chosen before, or is too large for what is left to walk.
func (e *Estimate) choose(p *Piece) bool {
	keys := e.walkedKeys + max(p.Keys, walkKeysMin)
	if p.chosen || keys > walkedKeysMax {
		return false
	}
	p.chosen, e.walkedKeys, e.chosen = true, keys, append(e.chosen, p)
	return true
}

// matters reports whether a piece has a large fraction of the keys or bytes of a total.
func (p *Piece) matters(total Size) bool {
	return float64(p.Keys) >= largeFraction*float64(total.Keys) || float64(p.Bytes) >= largeFraction*float64(total.Bytes)
}

// chooseHiding chooses the largest pieces that may have whole children within them.
func (e *Estimate) chooseHiding() {
	for _, p := range largestPieces(e.pieces) {
		if (e.walkedKeys < searchedKeysMax || p.matters(e.total)) && len(e.parentsOf(p)) <= e.query.Depth {
			e.choose(p)
		}
	}
}

// chooseForListed chooses what makes the figures of the listed prefixes more accurate. Their ends come first: the error of an end
// always has the same sign.
func (e *Estimate) chooseForListed() {
	root, _ := e.Result()
	listed := root.descendants([]*Node{root})
	slices.SortFunc(listed, largestFirst)
	for _, n := range listed {
		span := spanOf(n.Prefix)
		if pieces := e.overlapping(span); len(pieces) > 0 {
			for _, p := range [...]*Piece{pieces[0], pieces[len(pieces)-1]} {
				if !span.Covers(p.Span) && p.matters(n.Size) {
					e.choose(p)
				}
			}
		}
	}
	for _, n := range listed {
		e.chooseUncertain(n)
	}
}

// chooseUncertain chooses the pieces of a prefix with the largest errors, until the error of its bytes is small enough.
func (e *Estimate) chooseUncertain(n *Node) {
	span := spanOf(n.Prefix)
	pieces := slices.DeleteFunc(slices.Clone(e.overlapping(span)), func(p *Piece) bool { return p.chosen || !span.Covers(p.Span) })
	excess := -math.Pow(deviationWanted*float64(n.Bytes), 2)
	for _, p := range pieces {
		excess += p.variance()
	}
	if excess <= 0 {
		return
	}
	slices.SortStableFunc(pieces, func(a, b *Piece) int { return cmp.Compare(b.Deviation, a.Deviation) })
	for _, p := range pieces {
		if excess > 0 && e.choose(p) {
			excess -= p.variance()
		}
	}
}

func (e *Estimate) overlapping(span shard.Span) []*Piece {
	first := sort.Search(len(e.pieces), func(i int) bool { return bytes.Compare(e.pieces[i].End, span.Start) > 0 })
	end := sort.Search(len(e.pieces), func(i int) bool { return bytes.Compare(e.pieces[i].Start, span.End) >= 0 })
	return e.pieces[first:end]
}

// parentsOf returns the query's prefix, and those below it that have all of a piece, as far as the depth goes.
func (e *Estimate) parentsOf(p *Piece) [][]byte {
	parents := [][]byte{e.query.Prefix}
	for len(parents) <= e.query.Depth {
		child := e.query.childOf(parents[len(parents)-1], p.Start)
		if child == nil || !bytes.HasPrefix(p.End, child) && !spanOf(child).Covers(p.Span) {
			break
		}
		parents = append(parents, child)
	}
	return parents
}

// guess returns the tree of a piece that was not walked.
func (e *Estimate) guess(p *Piece) (root *Node) {
	for _, prefix := range slices.Backward(e.parentsOf(p)) {
		n := &Node{Prefix: prefix, Size: p.Size}
		if root != nil {
			n.Children = []*Node{root}
		} else if e.seemsDirect(p, prefix) {
			n.Direct = p.Size
		}
		root = n
	}
	return root
}

// seemsDirect takes the bounds of a piece as a sample of its keys. Most bounds are keys.
func (e *Estimate) seemsDirect(p *Piece, parent []byte) (direct bool) {
	for _, bound := range [...][]byte{p.Start, p.End} {
		if len(bound) > len(parent) && bytes.HasPrefix(bound, parent) {
			if direct = e.query.childOf(parent, bound) == nil; !direct {
				break
			}
		}
	}
	return direct
}

// Result returns the root with the largest children, and whether all figures are exact. It may be called at any time.
func (e *Estimate) Result() (root *Node, exact bool) {
	t, exact := NewTree(e.query), e.Small()
	for _, p := range e.pieces {
		if p.Walked != nil {
			t.Append(p.Walked)
		} else {
			t.Append(e.guess(p))
			exact = false
		}
	}
	return t.Result(), exact
}
