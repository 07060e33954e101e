package usage

import (
	"bytes"
	"cmp"
	"slices"
)

// Size is a number of keys that have a value, and the bytes of these user keys and values.
type Size struct{ Keys, Bytes uint64 }

func (s *Size) add(o Size) { s.Keys, s.Bytes = s.Keys+o.Keys, s.Bytes+o.Bytes }

// Node is a prefix with its size.
type Node struct {
	Prefix []byte
	Size
	Direct   Size    // of keys without a further separator
	Children []*Node // the largest; in order of their prefixes, but in a result the largest first
}

// Other returns the size of the children that are not listed.
func (n *Node) Other() Size {
	known := n.Direct
	for _, c := range n.Children {
		known.add(c.Size)
	}
	return Size{n.Keys - known.Keys, n.Bytes - known.Bytes}
}

// largestFirst is a total order in which a node precedes its children.
func largestFirst(a, b *Node) int {
	if a.Bytes != b.Bytes {
		return cmp.Compare(b.Bytes, a.Bytes)
	}
	return bytes.Compare(a.Prefix, b.Prefix)
}

// descendants appends all nodes below n.
func (n *Node) descendants(nodes []*Node) []*Node {
	for _, c := range n.Children {
		nodes = c.descendants(append(nodes, c))
	}
	return nodes
}

// listedBytesMax bounds the prefixes of the listed children of all levels.
const listedBytesMax = 256 << 10

// Tree sums up keys that come in order. It holds at most three times what a result may list.
type Tree struct {
	query Query
	root  *Node
	// What was added since the tree was pruned.
	newNodes, newBytes int
}

// NewTree returns an empty tree. The query has passed its Check.
func NewTree(q Query) *Tree { return &Tree{query: q, root: &Node{Prefix: q.Prefix}} }

// Add adds a key of the query's prefix with its bytes. It follows all that was added before. Add does not keep key.
func (t *Tree) Add(key []byte, bytes int) {
	size := Size{1, uint64(bytes)}
	for n, depth := t.root, 0; ; depth++ {
		n.add(size)
		child := t.query.childOf(n.Prefix, key)
		if child == nil {
			n.Direct.add(size)
		}
		if child == nil || depth == t.query.Depth {
			break
		}
		n = t.lastChild(n, child)
	}
	t.pruneIfLarge()
}

// Append adds the root of another tree of the same query, whose keys follow all that was added before. It keeps nothing of page.
func (t *Tree) Append(page *Node) {
	t.merge(t.root, page)
	t.pruneIfLarge()
}

func (t *Tree) merge(target, source *Node) {
	target.add(source.Size)
	target.Direct.add(source.Direct)
	for _, c := range source.Children {
		t.merge(t.lastChild(target, c.Prefix), c)
	}
}

// lastChild returns the last child of n, after adding one unless that has the prefix.
func (t *Tree) lastChild(n *Node, prefix []byte) *Node {
	if k := len(n.Children); k == 0 || !bytes.Equal(n.Children[k-1].Prefix, prefix) {
		n.Children = append(n.Children, &Node{Prefix: bytes.Clone(prefix)})
		t.newNodes, t.newBytes = t.newNodes+1, t.newBytes+len(prefix)
	}
	return n.Children[len(n.Children)-1]
}

func (t *Tree) pruneIfLarge() {
	if t.newNodes > ListedMax || t.newBytes > listedBytesMax {
		t.Page()
	}
}

// Page returns the root for Append. It belongs to the tree.
func (t *Tree) Page() *Node {
	var open []*Node // may have keys in other pages
	for n := t.root; len(n.Children) > 0; n = n.Children[0] {
		open = append(open, n.Children[0])
	}
	for n := t.root; len(n.Children) > 0; n = n.Children[len(n.Children)-1] {
		open = append(open, n.Children[len(n.Children)-1])
	}
	t.prune(open)
	return t.root
}

// Result returns the root with the largest children. The tree must not be used afterwards.
func (t *Tree) Result() *Node {
	t.prune(nil)
	for _, n := range t.root.descendants([]*Node{t.root}) {
		slices.SortFunc(n.Children, largestFirst)
	}
	return t.root
}

// prune drops the nodes that a result cannot list, except the open ones. Their sizes stay in their parents'.
func (t *Tree) prune(open []*Node) {
	// dropFrom drops the children of n that are no larger than a node.
	dropFrom := func(n, first *Node) {
		n.Children = slices.DeleteFunc(n.Children, func(c *Node) bool { return largestFirst(c, first) >= 0 && !slices.Contains(open, c) })
	}
	for _, n := range t.root.descendants([]*Node{t.root}) {
		if len(n.Children) > t.query.Top {
			dropFrom(n, slices.SortedFunc(slices.Values(n.Children), largestFirst)[t.query.Top])
		}
	}
	nodes, prefixBytes := t.root.descendants(nil), 0
	slices.SortFunc(nodes, largestFirst)
	for i, first := range nodes {
		if prefixBytes += len(first.Prefix); i == ListedMax || prefixBytes > listedBytesMax {
			for _, n := range append(nodes, t.root) {
				dropFrom(n, first)
			}
			break
		}
	}
	t.newNodes, t.newBytes = 0, 0
}
