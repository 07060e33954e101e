package client

import (
	"context"
	"errors"
	"iter"

	"github.com/kiloraft/kiloraft/shard/listing"
)

// ListOptions select the children of a prefix.
type ListOptions struct {
	Prefix    []byte // empty: all keys
	Delimiter []byte // ends the name of a child, like "/"; it must not be empty
	Start     []byte // keys before it are left out; to continue a list, the resume of ListPage
	Limit     int    // children; 0: all for List, and 1,000 for ListPage

	// These are as in ScanOptions.
	Revision   Revision
	AnyReplica bool
	Stale      bool
	At         *Revision
}

// Child is an entry of one level.
type Child struct {
	Key []byte // begins with the prefix of the list
	// IsPrefix says that Key ends with the delimiter, and stands for all keys that begin with it. One of them may equal
	// Key; it is the first child of a list of that prefix.
	IsPrefix bool
}

// List returns what lies one level below a prefix, in order, like the entries of a folder. Of the keys a/1, a/b/1 and
// a/b/2, a list of a/ has the key a/1 and the prefix a/b/. A name has at least one byte before its delimiter, so /a/ is
// a child of the empty prefix.
//
// All children are of one revision, and belong to the caller. The list skips the keys below each child, so it takes at
// most about one request for each, however many keys it has. Errors are those of Scan, and end the sequence.
func (c *Client) List(ctx context.Context, o ListOptions) iter.Seq2[Child, error] {
	return func(yield func(Child, error) bool) {
		c, report := c.observe(ctx, "List")
		if len(o.Delimiter) == 0 {
			invalid := &InvalidError{Field: "delimiter", Reason: `is empty; give one like "/", or use Scan for all keys`}
			var err error = &OpError{Op: "list", Key: o.Prefix, Err: invalid}
			report.end(&err)
			yield(Child{}, err)
			return
		}
		listed, q := 0, listing.Query{Prefix: o.Prefix, Delimiter: o.Delimiter, Start: o.Start}
		for child, err := range listing.Children(q, c.listReader(ctx, o)) {
			listed++
			if !yield(Child(child), err) || listed == o.Limit || err != nil {
				report.end(&err) // a deferred call would move err to the heap
				return
			}
		}
		report.end(new(error))
	}
}

// ListPage returns one page of a List. resume is the Start of the next page, or nil after the last. That page is read
// from the same state if its Revision is the one that At was set to.
func (c *Client) ListPage(ctx context.Context, o ListOptions) (children []Child, resume []byte, err error) {
	c, report := c.observe(ctx, "ListPage")
	defer report.end(&err)
	limit := defaultPageRows
	if o.Limit > 0 {
		limit, o.Limit = o.Limit, 0
	}
	for child, err := range c.List(ctx, o) {
		if err != nil {
			return nil, nil, err
		}
		if len(children) == limit {
			return children, child.Key, nil
		}
		children = append(children, child)
	}
	return children, nil, nil
}

// listReader reads at the revision of its first page.
func (c *Client) listReader(ctx context.Context, o ListOptions) listing.Reader {
	return func(start, end []byte, limit int) (keys [][]byte, more bool, err error) {
		rows, resume, err := c.ScanPage(ctx, ScanOptions{Start: start, End: end, PageRows: limit, KeysOnly: true,
			Revision: o.Revision, At: &o.Revision, AnyReplica: o.AnyReplica, Stale: o.Stale})
		if err != nil {
			return nil, false, &OpError{Op: "list", Key: o.Prefix, Err: errors.Unwrap(err)}
		}
		if o.At != nil {
			*o.At = o.Revision
		}
		for _, row := range rows {
			keys = append(keys, row.Key)
		}
		return keys, resume != nil, nil
	}
}
