package listing

import (
	"bytes"
	"iter"
	"slices"
)

const (
	// keysPerChild cost about as much as one more request.
	keysPerChild = 32
	keysMax      = 1000
)

// Query selects the children of a prefix.
type Query struct {
	Prefix, Delimiter []byte // the delimiter is not empty
	Start, End        []byte // only keys of [Start, End) count; empty: unbounded
}

// Child is a key, or a prefix that ends with the delimiter.
type Child struct {
	Key      []byte
	IsPrefix bool
}

// Reader returns up to limit keys of [start, end) in order, and whether there may be more. Then it returns at least
// one. Empty bounds are unbounded. All calls of one list read the same revision.
type Reader func(start, end []byte, limit int) (keys [][]byte, more bool, err error)

// Children returns the children in order. It calls read at least once. An error ends the sequence.
func Children(q Query, read Reader) iter.Seq2[Child, error] {
	return func(yield func(Child, error) bool) {
		start, end := q.bounds()
		for limit := keysPerChild; ; {
			keys, more, err := read(start, end, limit)
			if err != nil {
				yield(Child{}, err)
				return
			}
			found := 0
			for _, key := range keys {
				if bytes.Compare(key, start) < 0 {
					continue
				}
				child := q.childWith(key)
				start = child.end()
				found++
				if !yield(child, nil) || start == nil || !isBelow(start, end) {
					return
				}
			}
			if !more {
				return
			}
			limit = min(found*keysPerChild, keysMax)
		}
	}
}

// bounds returns the keys to read. The range may be empty, but is not inverted.
func (q *Query) bounds() (start, end []byte) {
	start, end = q.Prefix, PrefixEnd(q.Prefix)
	if bytes.Compare(q.Start, start) > 0 {
		start = q.Start
	}
	if len(q.End) > 0 && isBelow(q.End, end) {
		end = q.End
	}
	if !isBelow(start, end) {
		start = end
	}
	return start, end
}

func isBelow(key, end []byte) bool { return len(end) == 0 || bytes.Compare(key, end) < 0 }

// childWith copies the key, which may keep a whole page in memory.
func (q *Query) childWith(key []byte) Child {
	if prefix := ChildOf(q.Prefix, key, q.Delimiter); prefix != nil {
		return Child{Key: bytes.Clone(prefix), IsPrefix: true}
	}
	return Child{Key: bytes.Clone(key)}
}

// end returns the first key after all that a child stands for, or nil.
func (c Child) end() []byte {
	if c.IsPrefix {
		return PrefixEnd(c.Key)
	}
	return append(slices.Clip(c.Key), 0)
}

// ChildOf returns the child of parent that has a key, or nil for a direct key. The result aliases key, which begins
// with parent.
//
// A name has at least one byte before its delimiter. Otherwise the only child of all of Kubernetes' keys would be "/",
// and that of "/registry" would be "/registry/".
func ChildOf(parent, key, delimiter []byte) []byte {
	name := min(len(parent)+1, len(key))
	i := bytes.Index(key[name:], delimiter)
	if i < 0 {
		return nil
	}
	return key[:name+i+len(delimiter)]
}

// PrefixEnd returns the first key after all that begin with prefix, or nil if there is none.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			end := bytes.Clone(prefix[:i+1])
			end[i]++
			return end
		}
	}
	return nil
}
