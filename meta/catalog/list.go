package catalog

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// ListNodes lists all nodes that ever registered, in order of ID.
func (c *Catalog) ListNodes(done func([]router.NodeRecord, error)) {
	list(c, "listing nodes", router.NodeSpan(), func(r shard.Row) (router.NodeRecord, error) { return router.DecodeNodeRecord(r.Value) }, done)
}

// DirectoryRow is one record of the directory.
type DirectoryRow struct {
	router.DirectoryRecord
	Value []byte // as it is stored
}

// ListDirectory lists the directory in order of start key. It reads page by page, so a record may
// be older than one before it.
func (c *Catalog) ListDirectory(done func([]DirectoryRow, error)) {
	list(c, "listing the directory", router.DirectorySpan(), func(r shard.Row) (DirectoryRow, error) {
		e, err := router.DecodeDirectoryRecord(r.Value)
		return DirectoryRow{DirectoryRecord: e, Value: r.Value}, err
	}, done)
}

// list decodes every record in span, in order of key. Only pages that arrived whole count, so no
// record appears twice when a page is read again. A record that does not decode ends it.
func list[T any](c *Catalog, what string, span shard.Span, decode func(shard.Row) (T, error), done func([]T, error)) {
	var all []T
	start, end := span.Start, span.End
	fail := func(err error) { done(nil, err) }
	r := &request{c: c, what: what, end: fail}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindScan, Start: start, End: end}, func(res shard.Result) {
			for _, row := range res.Rows {
				decoded, err := decode(row)
				if err != nil {
					fail(fmt.Errorf("%s: the record of revision %d: %w", what, row.Revision, err))
					return
				}
				all = append(all, decoded)
			}
			if len(res.Resume) == 0 || bytes.Compare(res.Resume, end) >= 0 {
				done(all, nil)
				return
			}
			if bytes.Compare(res.Resume, start) <= 0 {
				fail(fmt.Errorf("%s: %w: a page that does not advance", what, shard.ErrMalformed))
				return
			}
			start = res.Resume
			r.attempt()
		})
	})
}
