package usage

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/listing"
)

// Defaults and bounds of a Query.
const (
	DefaultSeparator = "/"
	DefaultDepth     = 1
	DefaultTop       = 20

	SeparatorBytesMax = 16
	DepthMax          = 16
	// ListedMax bounds Query.Top, and the children of all levels together.
	ListedMax = 1000
)

// Query says which keys are counted, and how they are grouped.
type Query struct {
	Prefix    []byte // a full key of the user keyspace, or that keyspace's byte alone
	Separator []byte // ends the name of a child
	Depth     int    // levels of children
	Top       int    // children of each prefix
}

// Check returns a shard.InvalidError if a field is out of its bounds.
func (q *Query) Check() error {
	outside := func(field, format string, n, least, most int) error {
		reason := fmt.Sprintf(format+", the limits are %d and %s", words.Count(n), least, words.Count(most))
		return &shard.InvalidError{Field: field, Reason: reason}
	}
	switch {
	case len(q.Prefix) == 0 || q.Prefix[0] != shard.UserKeyspace:
		return &shard.InvalidError{Field: "prefix", Reason: "is outside the user keyspace"}
	case len(q.Prefix)-1 > shard.KeyBytesMax:
		return outside("prefix", "has %s bytes", len(q.Prefix)-1, 0, shard.KeyBytesMax)
	case len(q.Separator) < 1 || len(q.Separator) > SeparatorBytesMax:
		return outside("separator", "has %s bytes", len(q.Separator), 1, SeparatorBytesMax)
	case q.Depth < 1 || q.Depth > DepthMax:
		return outside("depth", "is %s", q.Depth, 1, DepthMax)
	case q.Top < 1 || q.Top > ListedMax:
		return outside("top", "is %s", q.Top, 1, ListedMax)
	}
	return nil
}

// Span returns the keys that have the prefix.
func (q *Query) Span() shard.Span { return spanOf(q.Prefix) }

func spanOf(prefix []byte) shard.Span {
	return shard.Span{Start: prefix, End: listing.PrefixEnd(prefix)}
}

// childOf returns the child of parent that has a key, or nil for a direct key.
func (q *Query) childOf(parent, key []byte) []byte { return listing.ChildOf(parent, key, q.Separator) }
