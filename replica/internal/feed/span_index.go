package feed

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// spanIndex finds the subscriptions whose spans contain a key, in logarithmic time for each. It is an interval tree: a
// treap in order of start keys, in which each node knows the largest end key below it.
//
// Most watches are of one key, and a search in a large tree misses the processor's cache at each level. So each such key has a
// tree of its own, in a map.
type spanIndex struct {
	ranges   *subscription
	keys     map[string]*subscription
	keysMost int // the most keys that the map has had
}

type indexNode struct {
	left, right *subscription
	priority    uint64 // not below those of the children
	serial      uint64 // orders equal start keys
	maxEnd      []byte
}

func (x *spanIndex) empty() bool { return x.ranges == nil && len(x.keys) == 0 }

// add adds a subscription with a number that no other one has.
func (x *spanIndex) add(s *subscription, serial uint64) {
	mixed := serial * 0x9e3779b97f4a7c15
	s.indexNode = indexNode{priority: (mixed ^ mixed>>32) * 0xbf58476d1ce4e5b9, serial: serial, maxEnd: s.span.End}
	before, behind := split(x.treeOf(s.span), s)
	x.setTree(s.span, join(join(before, s), behind))
}

func (x *spanIndex) remove(s *subscription) {
	x.setTree(s.span, join(split(x.treeOf(s.span), s)))
	s.indexNode = indexNode{}
}

func (x *spanIndex) treeOf(span shard.Span) *subscription {
	if isOneKey(span) {
		return x.keys[string(span.Start)]
	}
	return x.ranges
}

func (x *spanIndex) setTree(span shard.Span, root *subscription) {
	switch {
	case !isOneKey(span):
		x.ranges = root
	case root == nil:
		x.keysMost = max(x.keysMost, len(x.keys))
		if delete(x.keys, string(span.Start)); len(x.keys) < x.keysMost/4 { // a map never shrinks
			x.keys, x.keysMost = maps.Collect(maps.All(x.keys)), 0 //order-free: copies
		}
	case x.keys == nil:
		x.keys = map[string]*subscription{string(span.Start): root}
	default:
		x.keys[string(span.Start)] = root
	}
}

func isOneKey(span shard.Span) bool {
	rest, ok := bytes.CutPrefix(span.End, span.Start)
	return ok && string(rest) == "\x00"
}

func (x *spanIndex) appendContaining(found []*subscription, key []byte) []*subscription {
	return appendContaining(appendTree(found, x.keys[string(key)]), x.ranges, key)
}

// all returns a new list of all subscriptions, the oldest first.
func (x *spanIndex) all() []*subscription {
	all := appendTree(nil, x.ranges)
	for _, root := range x.keys { //order-free: sorted right after
		all = appendTree(all, root)
	}
	slices.SortFunc(all, func(a, b *subscription) int { return cmp.Compare(a.serial, b.serial) })
	return all
}

func appendContaining(found []*subscription, n *subscription, key []byte) []*subscription {
	for ; n != nil && bytes.Compare(key, n.maxEnd) < 0; n = n.right {
		found = appendContaining(found, n.left, key)
		if bytes.Compare(key, n.span.Start) < 0 {
			break
		}
		if bytes.Compare(key, n.span.End) < 0 {
			found = append(found, n)
		}
	}
	return found
}

func appendTree(all []*subscription, n *subscription) []*subscription {
	for ; n != nil; n = n.right {
		all = append(appendTree(all, n.left), n)
	}
	return all
}

// split divides a tree into the nodes before and behind a pivot, which is left out.
func split(n, pivot *subscription) (before, behind *subscription) {
	switch {
	case n == nil:
		return nil, nil
	case n == pivot:
		return n.left, n.right
	case cmp.Or(bytes.Compare(n.span.Start, pivot.span.Start), cmp.Compare(n.serial, pivot.serial)) < 0:
		n.right, behind = split(n.right, pivot)
		return withMaxEnd(n), behind
	default:
		before, n.left = split(n.left, pivot)
		return before, withMaxEnd(n)
	}
}

// join is the opposite of split.
func join(before, behind *subscription) *subscription {
	switch {
	case before == nil || behind == nil:
		return cmp.Or(before, behind)
	case before.priority > behind.priority:
		before.right = join(before.right, behind)
		return withMaxEnd(before)
	default:
		behind.left = join(before, behind.left)
		return withMaxEnd(behind)
	}
}

func withMaxEnd(n *subscription) *subscription {
	n.maxEnd = n.span.End
	for _, child := range [...]*subscription{n.left, n.right} {
		if child != nil {
			n.maxEnd = shard.MaxKey(n.maxEnd, child.maxEnd)
		}
	}
	return n
}
