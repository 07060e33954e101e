package splitkey

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

// Division cuts a span into parts of about equal bytes. Their mean size is the "share" below.
//
// It begins with the outline of the span, which is known without a read. Only the pieces that a cut falls into, or
// whose bytes are uncertain, are walked and replaced by finer ones. So the cost follows the parts, not the keys.
//
// A split removes no boundary, and a new one beside an old one leaves a sliver of a shard. So the first of these that
// applies is the result:
//
//  1. The kept boundaries, if they make enough parts and none is too large. So a repetition changes nothing.
//  2. The cuts of 4, if all of them exist. So does a repetition where large keys prevent even parts.
//  3. The boundaries that are not too close to each other, with even cuts between them, if the parts come out even.
//  4. Even cuts of the whole span, each moved to a boundary nearby if there is one. A part may have several shards.
//
// Invariant: the parts differ by at most a factor of two, unless a key is larger than a third of a share, or the span
// has been divided before (1).
type Division struct {
	Span       shard.Span
	Parts      int           // at least 1
	Boundaries []Boundary    // of the shards within the span, in order
	Outline    []usage.Piece // those with keys, in order
	// Nearest leaves only choice 4.
	Nearest bool
	// Walk returns the pieces of each span, as usage.ReadPieces does.
	Walk func(spans []shard.Span, pieceBytes uint64) ([][]usage.Piece, error)
}

// Boundary is the start of a shard.
type Boundary struct {
	Key  []byte
	Kept bool
}

// Part is a span with about its bytes.
type Part struct {
	shard.Span
	Bytes uint64
}

// These are fractions of a share.
const (
	pieceShareMax  = 1.0 / 32 // a cut may lie anywhere in a piece of this size
	walkedShare    = 1.0 / 48 // is smaller, so that a corrected total does not repeat the walks
	deviationShare = 0.03     // the standard error of a part
	nearbyShare    = 0.1      // what a cut may move to meet a boundary
	apartShareMin  = 0.7      // between two boundaries of choice 3
)

// unevenMax is the ratio of the largest to the smallest part of choice 3. The rest to 2 is for the errors above.
const unevenMax = 1.7

// Divide returns the parts in order, or none if the span has no keys. There are fewer than d.Parts if the keys are too
// few or too large, and more if the span has been divided further.
func (d *Division) Divide() ([]Part, error) {
	pieces := make([]piece, len(d.Outline))
	for i, p := range d.Outline {
		pieces[i].Piece = p
	}
	// A walk makes a piece exact, and then smaller until it has one key. So the loop ends.
	for len(pieces) > 0 {
		c := newCutter(d, pieces)
		cuts := c.choose(d.Nearest)
		var spans []shard.Span
		for _, p := range pieces {
			if p.wanted {
				spans = append(spans, p.Span)
			}
		}
		if len(spans) == 0 {
			return c.partsOf(d.Span, cuts), nil
		}
		walked, err := d.Walk(spans, uint64(walkedShare*c.share)+1)
		if err != nil {
			return nil, err
		}
		pieces = withWalked(pieces, walked)
	}
	return nil, nil
}

type piece struct {
	usage.Piece
	walked bool // its bytes are exact, and it starts at its first key
	wanted bool // it is to be walked
}

// withWalked replaces each wanted piece by the next element of walked.
func withWalked(pieces []piece, walked [][]usage.Piece) (finer []piece) {
	for _, p := range pieces {
		if !p.wanted {
			finer = append(finer, p)
			continue
		}
		for _, w := range walked[0] {
			if w.Keys > 0 {
				finer = append(finer, piece{Piece: w, walked: true})
			}
		}
		walked = walked[1:]
	}
	return finer
}

// cut is a key with the bytes of the span below it.
type cut struct {
	key   []byte
	below float64
	isNew bool
}

// cutter chooses cuts from the present pieces, and sets wanted in those that are too coarse for that.
type cutter struct {
	pieces       []piece
	below        []float64 // the bytes before each piece, and the total
	total, share float64
	parts        int
	all, kept    []cut // boundaries with keys on both sides, and between each other
}

func newCutter(d *Division, pieces []piece) *cutter {
	c := &cutter{pieces: pieces, parts: d.Parts, below: make([]float64, 1, len(pieces)+1)}
	for _, p := range pieces {
		c.total += float64(p.Bytes)
		c.below = append(c.below, c.total)
	}
	c.share = c.total / float64(d.Parts)
	for i, p := range pieces { // variances add up, so each piece may have its fraction of that of a part
		pieces[i].wanted = float64(p.Deviation) > deviationShare*math.Sqrt(c.share*float64(p.Bytes))
	}
	for _, b := range d.Boundaries {
		next := sort.Search(len(pieces), func(i int) bool { return bytes.Compare(pieces[i].Start, b.Key) >= 0 })
		existing := cut{key: b.Key, below: c.below[next]}
		if c.all = c.appendCut(c.all, existing); b.Kept {
			c.kept = c.appendCut(c.kept, existing)
		}
	}
	return c
}

// appendCut appends next unless that would leave a part without keys.
func (c *cutter) appendCut(cuts []cut, next cut) []cut {
	if next.below <= lastBelow(cuts) || next.below >= c.total {
		return cuts
	}
	return append(cuts, next)
}

func lastBelow(cuts []cut) float64 {
	if len(cuts) == 0 {
		return 0
	}
	return cuts[len(cuts)-1].below
}

// sizes returns the bytes of the parts that cuts make.
func (c *cutter) sizes(cuts []cut) []float64 {
	sizes := make([]float64, 0, len(cuts)+1)
	for i, next := range cuts {
		sizes = append(sizes, next.below-lastBelow(cuts[:i]))
	}
	return append(sizes, c.total-lastBelow(cuts))
}

func (c *cutter) choose(nearest bool) []cut {
	largestMax := 2 * c.total / float64(c.parts+1) // one part is twice each of the others
	if !nearest && len(c.kept)+1 >= c.parts && slices.Max(c.sizes(c.kept)) <= largestMax {
		return c.kept
	}
	even := c.appendEvenCuts(nil, 0, c.total, c.parts)
	if nearest || !slices.ContainsFunc(even, func(x cut) bool { return x.isNew }) {
		return even
	}
	cuts := c.cutBetweenBoundaries()
	if sizes := c.sizes(cuts); len(sizes) == c.parts && slices.Max(sizes) <= unevenMax*slices.Min(sizes) {
		return cuts
	}
	return even
}

// cutBetweenBoundaries returns the cuts of choice 3, or none.
func (c *cutter) cutBetweenBoundaries() (cuts []cut) {
	var apart []cut
	for _, b := range c.all {
		if min(b.below-lastBelow(apart), c.total-b.below) >= apartShareMin*c.share {
			apart = append(apart, b)
		}
	}
	sizes := c.sizes(apart)
	if len(apart) == 0 || len(sizes) > c.parts {
		return nil
	}
	parts := slices.Repeat([]int{1}, len(sizes))
	for range c.parts - len(sizes) {
		largest := 0
		for i := range sizes {
			if sizes[i]/float64(parts[i]) > sizes[largest]/float64(parts[largest]) {
				largest = i
			}
		}
		parts[largest]++
	}
	for i, size := range sizes {
		if cuts = c.appendEvenCuts(cuts, lastBelow(apart[:i]), size, parts[i]); i < len(apart) {
			cuts = c.appendCut(cuts, apart[i])
		}
	}
	return cuts
}

// appendEvenCuts appends the cuts that divide the size bytes from offset on into parts.
func (c *cutter) appendEvenCuts(cuts []cut, offset, size float64, parts int) []cut {
	for i := 1; i < parts; i++ {
		if next, ok := c.cutNear(offset + size*float64(i)/float64(parts)); ok {
			cuts = c.appendCut(cuts, next)
		}
	}
	return cuts
}

// cutNear returns the best cut for an offset, which is above 0 and below the total.
func (c *cutter) cutNear(offset float64) (_ cut, ok bool) {
	if b, ok := c.boundaryNear(offset, nearbyShare*c.share); ok {
		return b, true
	}
	i := sort.SearchFloat64s(c.below, offset) // the piece before it has the offset
	c.wantFine(i - 1)
	if len(c.pieces) == 1 {
		return cut{}, false
	}
	if offset-c.below[i-1] < c.below[i]-offset {
		i--
	}
	i = min(max(i, 1), len(c.pieces)-1)
	if b, ok := c.boundaryNear(offset, math.Abs(c.below[i]-offset)+nearbyShare*c.share); ok {
		return b, true
	}
	// The separator of two starts lies within the lower piece. It shows less of a key than that of two neighbours.
	c.wantFine(i - 1)
	key := shard.Separator(c.pieces[i-1].Start, c.pieces[i].Start)
	return cut{key: key, below: c.below[i], isNew: true}, len(key) <= shard.StartKeyBytesMax
}

// boundaryNear returns the nearest kept boundary within a distance of an offset, or else the nearest of any kind.
func (c *cutter) boundaryNear(offset, distance float64) (_ cut, ok bool) {
	nearer := func(a, b cut) int { return cmp.Compare(math.Abs(a.below-offset), math.Abs(b.below-offset)) }
	for _, cuts := range [][]cut{c.kept, c.all} {
		i := sort.Search(len(cuts), func(i int) bool { return cuts[i].below >= offset })
		if around := cuts[max(i-1, 0):min(i+1, len(cuts))]; len(around) > 0 {
			if b := slices.MinFunc(around, nearer); math.Abs(b.below-offset) <= distance {
				return b, true
			}
		}
	}
	return cut{}, false
}

// wantFine asks for a walk of a piece, unless it is small or known to be one key.
func (c *cutter) wantFine(i int) {
	if p := &c.pieces[i]; float64(p.Bytes) > pieceShareMax*c.share+1 && (p.Keys > 1 || !p.walked) {
		p.wanted = true
	}
}

func (c *cutter) partsOf(span shard.Span, cuts []cut) []Part {
	parts := make([]Part, len(cuts)+1)
	for i, size := range c.sizes(cuts) {
		parts[i] = Part{Span: span, Bytes: uint64(size)}
		if i < len(cuts) {
			parts[i].End, span.Start = cuts[i].key, cuts[i].key
		}
	}
	return parts
}
