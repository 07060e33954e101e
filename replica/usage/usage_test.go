package usage

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func query(prefix string, depth, top int) Query {
	return Query{Prefix: shard.UserKey([]byte(prefix)), Separator: []byte("/"), Depth: depth, Top: top}
}

// model groups sizes by brute force.
func model(q Query, prefix string, sizes map[string]int, depth int) *Node {
	n, children := &Node{Prefix: []byte(prefix)}, map[string]bool{}
	for key, size := range sizes {
		if rest, ok := strings.CutPrefix(key, prefix); ok {
			n.add(Size{1, uint64(size)})
			if i := strings.Index(rest[min(1, len(rest)):], "/"); i < 0 {
				n.Direct.add(Size{1, uint64(size)})
			} else if depth < q.Depth {
				children[prefix+rest[:i+2]] = true
			}
		}
	}
	for child := range children {
		n.Children = append(n.Children, model(q, child, sizes, depth+1))
	}
	slices.SortFunc(n.Children, largestFirst)
	n.Children = n.Children[:min(q.Top, len(n.Children))]
	return n
}

func TestPagesAndContinuationsChangeNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := query("", rapid.IntRange(1, 3).Draw(t, "depth"), rapid.IntRange(1, 3).Draw(t, "top"))
		sizes := rapid.MapOfN(rapid.StringMatching("\x02[a-e/]/?[a-c/]{0,5}"), rapid.IntRange(1, 9), 20, 80).Draw(t, "sizes")
		whole := NewTree(q)
		for keys := range slices.Chunk(slices.Sorted(maps.Keys(sizes)), rapid.IntRange(1, 30).Draw(t, "keys of a page")) {
			page := NewTree(q)
			for _, key := range keys {
				page.Add([]byte(key), sizes[key])
			}
			root, err := DecodePage(AppendPage(nil, page), q)
			if err != nil {
				t.Fatal(err)
			}
			whole.Append(root)
			w, err := DecodeContinuation(AppendContinuation(nil, Walk{7, q.Prefix, whole}), q)
			if err != nil {
				t.Fatal(err)
			}
			whole = w.Tree
		}
		if got, want := whole.Result(), model(q, "\x02", sizes, 0); !reflect.DeepEqual(got, want) {
			t.Fatalf("got %q, want %q", appendNode(nil, got), appendNode(nil, want))
		}
	})
}

func TestTreeIsBounded(t *testing.T) {
	for _, nameBytes := range []int{6, 2000} {
		q := query("", DepthMax, ListedMax)
		tree := NewTree(q)
		for i := range 3000 {
			tree.Add(fmt.Appendf(nil, "\x02%0*d/a/b/c", nameBytes, i), 1+i%7)
			if n := len(tree.root.descendants(nil)); i%100 == 0 && n > 3*ListedMax {
				t.Fatalf("%d nodes", n)
			}
		}
		b := AppendContinuation(nil, Walk{7, q.Prefix, tree})
		if _, err := DecodeContinuation(b, q); err != nil || len(b) > ContinuationBytesMax {
			t.Errorf("a continuation of %d bytes: %v", len(b), err)
		}
		if root := tree.Result(); root.Keys != 3000 || len(root.descendants(nil)) > ListedMax || root.Children[0].Bytes != 7 {
			t.Errorf("%d keys in %d nodes", root.Keys, len(root.descendants(nil)))
		}
	}
}

// A million keys: two large children, one with few large values within a piece, many small ones, and keys without a separator.
func TestEstimateWalksWhatMatters(t *testing.T) {
	const keys, pieceKeys = 1_000_000, 2048
	row := func(i int) ([]byte, int) {
		switch {
		case i < 21_000:
			return fmt.Appendf(nil, "\x02a/%07d", i), 1000
		case i < 400_000:
			return fmt.Appendf(nil, "\x02b/%07d", i), 100
		case i < 600_000:
			return fmt.Appendf(nil, "\x02c%07d/x", i), 100
		case i < 600_010:
			return fmt.Appendf(nil, "\x02d/%07d", i), 4 << 20
		}
		return fmt.Appendf(nil, "\x02e%07d", i), 100
	}
	q := query("", 1, 3)
	e, exact, pages := NewEstimate(q), NewTree(q), map[string]*Node{}
	for start, first := q.Prefix, 0; first < keys; first += pieceKeys {
		page, end := NewTree(q), q.Span().End
		for i := first; i < min(first+pieceKeys, keys); i++ {
			page.Add(row(i))
		}
		if first+pieceKeys < keys {
			end, _ = row(first + pieceKeys)
		}
		p := Piece{Span: shard.Span{Start: start, End: end}, Size: page.Page().Size}
		if bytes.HasPrefix(start, []byte("\x02a/")) { // its sample is bad
			p.Bytes, p.Deviation = p.Bytes*13/10, p.Bytes*3/10
		}
		e.Add(p)
		exact.Append(page.Page())
		pages[string(start)], start = page.Page(), end
	}
	walked := uint64(0)
	for pieces := e.NextWalks(); len(pieces) > 0; pieces = e.NextWalks() {
		for _, p := range pieces {
			p.Walked, walked = pages[string(p.Start)], walked+p.Keys
		}
	}
	got, isExact := e.Result()
	want := exact.Result()
	if isExact || got.Keys != keys || walked > keys/8 || len(got.Children) != 3 {
		t.Fatalf("exact: %v, %d keys, %d walked, %d children", isExact, got.Keys, walked, len(got.Children))
	}
	near := func(what string, got, want Size) {
		if 50*(max(got.Keys, want.Keys)-min(got.Keys, want.Keys)) > want.Keys || 50*(max(got.Bytes, want.Bytes)-min(got.Bytes, want.Bytes)) > want.Bytes {
			t.Errorf("%q: %+v, want %+v", what, got, want)
		}
	}
	near("direct", got.Direct, want.Direct)
	near("other", got.Other(), want.Other())
	for i, c := range want.Children {
		near(string(c.Prefix), got.Children[i].Size, c.Size)
	}
}

func TestManyPiecesAreJoined(t *testing.T) {
	e := NewEstimate(query("", 1, 1))
	for i := range 3 * piecesMax {
		e.Add(Piece{Span: shard.Span{Start: fmt.Appendf(nil, "\x02a/%07d", i), End: fmt.Appendf(nil, "\x02a/%07d", i+1)}, Size: Size{10, 100}})
	}
	if root, _ := e.Result(); e.Pieces() > piecesMax || root.Children[0].Size != (Size{30 * piecesMax, 300 * piecesMax}) {
		t.Errorf("%d pieces, %+v", e.Pieces(), root.Children[0])
	}
}

func sampleWalk() Walk {
	tree := NewTree(query("p", 2, 5))
	for _, key := range []string{"\x02p", "\x02pa/b/c", "\x02pa/d", "\x02pe/f"} {
		tree.Add([]byte(key), 300)
	}
	return Walk{300, []byte("\x02pf"), tree}
}

func TestFormats(t *testing.T) {
	s, w := goldentest.NewSamples(t, "v7_usage", *update), sampleWalk()
	q := w.Tree.query
	for _, read := range []Read{ReadOutline, ReadPage, ReadExact} {
		want := Request{Read: read, Query: q}
		if got, err := DecodeRequest(s.Bytes(fmt.Sprint("request ", read), AppendRequest(nil, want))); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, %v", got, err)
		}
	}
	s.Bytes("command", shard.AppendCommand(nil, &shard.Command{Kind: shard.KindUsage, Start: q.Prefix, End: w.Resume, Revision: 300, Value: []byte("request")}))
	pieces := []Piece{{Span: shard.Span{Start: q.Prefix, End: w.Resume}, Size: Size{300, 4000}, Deviation: 50}}
	if got, err := DecodeOutline(s.Bytes("outline", AppendOutline(nil, pieces)), q.Span()); err != nil || !reflect.DeepEqual(got, pieces) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Bytes("page", AppendPage(nil, w.Tree))
	s.Bytes("continuation", AppendContinuation(nil, w))
	s.Check()
}

func TestFormatOfReadPieces(t *testing.T) {
	s := goldentest.NewSamples(t, "v15_usage", *update)
	want := Request{Read: ReadPieces, Query: query("p", 2, 5), PieceBytes: 300}
	got, err := DecodeRequest(s.Bytes("request", AppendRequest(nil, want)))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

// A continuation comes from the caller, whose rights were checked for the query's prefix.
func FuzzDecode(f *testing.F) {
	w := sampleWalk()
	q := w.Tree.query
	f.Add(AppendContinuation(nil, w))
	f.Add(AppendContinuation(nil, Walk{300, []byte("\x02other"), w.Tree}))
	f.Add(AppendPage(nil, w.Tree))
	f.Add(AppendRequest(nil, Request{Read: ReadPieces, Query: q, PieceBytes: 300}))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = DecodeRequest(b)
		_, _ = DecodeOutline(b, q.Span())
		if page, err := DecodePage(b, q); err == nil {
			NewTree(q).Append(page)
		}
		if w, err := DecodeContinuation(b, q); err == nil {
			if root := w.Tree.Result(); !bytes.HasPrefix(w.Resume, q.Prefix) || root.Other().Bytes > root.Bytes {
				t.Errorf("accepted %+v", w)
			}
		}
	})
}
