package standby

import (
	"bytes"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// revisionAgeMax is how long a scan asks for pages at one revision before it chooses again.
	revisionAgeMax = 500 * time.Millisecond
	pagesAhead     = 1 // that wait between the one that is fetched and the one that is visited
)

// page has all rows that the source has in a span at a revision.
type page struct {
	shard.Span
	rows   []shard.Row
	at     shard.Revision
	chosen time.Time // just before at was chosen
}

func (p page) isLast() bool { return bytes.Equal(p.End, shard.UserSpan().End) }

// scan reads the source from a key on, each page at the revision that choose has returned last. It fails as compacted
// only if choose has no newer one.
type scan struct {
	cfg    Config
	source Source
	choose func(context.Context) (shard.Revision, error)
	start  []byte // nil: the first key
	keys   int64  // below start
}

func fixedRevision(at shard.Revision) func(context.Context) (shard.Revision, error) {
	return func(context.Context) (shard.Revision, error) { return at, nil }
}

// revisionsFrom chooses the source's newest revision, which must never fall.
func revisionsFrom(source Source, newest shard.Revision) func(context.Context) (shard.Revision, error) {
	return func(ctx context.Context) (_ shard.Revision, err error) {
		newest, err = newestRevision(ctx, source, newest)
		return newest, err
	}
}

// run passes the pages to visit, and fetches the next ones meanwhile.
func (s scan) run(ctx context.Context, visit func(page) error) error {
	at, err := s.choose(ctx)
	if err != nil {
		return err
	}
	total, err := s.source.count(ctx, at)
	if err != nil && !isCompacted(err) { // only the progress needs it
		return err
	}
	show, stop := s.cfg.Progress()
	defer stop()
	pages := make(chan page, pagesAhead)
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error {
		defer close(pages)
		return s.fetch(ctx, pages)
	})
	tasks.Go(func() error {
		keys := s.keys
		for p := range pages {
			if err := visit(p); err != nil {
				return err
			}
			keys += int64(len(p.rows))
			show(keys, max(keys, total))
		}
		return nil
	})
	return tasks.Wait()
}

func (s scan) fetch(ctx context.Context, pages chan<- page) error {
	read, err := s.source.scan(ctx)
	if err != nil {
		return err
	}
	p := page{Span: shard.Span{Start: shard.MaxKey(s.start, shard.UserSpan().Start)}}
	for compacted := shard.Revision(0); !p.isLast(); {
		if p.at == compacted || time.Since(p.chosen) >= revisionAgeMax {
			p.chosen = time.Now()
			if p.at, err = s.choose(ctx); err != nil {
				return err
			}
		}
		rows, next, err := read(p.Start[1:], p.at)
		if isCompacted(err) && p.at > compacted {
			compacted = p.at
			continue
		}
		if err != nil {
			return err
		}
		p.rows, p.End = rows, shard.UserSpan().End
		if len(next) > 0 {
			p.End = shard.UserKey(next)
		}
		if err := send(ctx, pages, p); err != nil {
			return err
		}
		p.Start = p.End
	}
	return nil
}

// cursor reads a cluster's rows in order.
type cursor struct {
	cluster *Cluster
	at      shard.Revision
	limit   uint64 // of a page
	start   []byte // the user key at which the next page begins
	ended   bool
	rows    []shard.Row
}

// cursorAt begins at a user key. Revision 0 has no rows.
func (c *Cluster) cursorAt(start []byte, at shard.Revision) *cursor {
	return &cursor{cluster: c, at: at, limit: pageRowsMax, start: bytes.Clone(start), ended: at == 0}
}

// peek returns the next row, or the zero Row at the end.
func (c *cursor) peek(ctx context.Context) (shard.Row, error) {
	for len(c.rows) == 0 {
		if c.ended {
			return shard.Row{}, nil
		}
		rows, next, err := c.cluster.readPage(ctx, c.start, c.at, c.limit)
		if err != nil {
			return shard.Row{}, err
		}
		c.rows, c.start, c.ended = rows, next, len(next) == 0
	}
	return c.rows[0], nil
}

// join passes each key of a page, or of the cursor in the page's span, to visit. A side that lacks it has the zero Row.
// The cursor reads no key again that was visited, so visit may write it.
func (c *cursor) join(ctx context.Context, p page, visit func(theirs, ours shard.Row) error) error {
	for rows := p.rows; ; {
		ours, err := c.peek(ctx)
		if err != nil {
			return err
		}
		var theirs shard.Row
		if len(rows) > 0 {
			theirs = rows[0]
		}
		inSpan := ours.Key != nil && bytes.Compare(ours.Key, p.End) < 0
		switch order := bytes.Compare(theirs.Key, ours.Key); {
		case theirs.Key == nil && !inSpan:
			return nil
		case theirs.Key == nil || (inSpan && order > 0):
			theirs, c.rows = shard.Row{}, c.rows[1:]
		case order == 0:
			rows, c.rows = rows[1:], c.rows[1:]
		default:
			ours, rows = shard.Row{}, rows[1:]
		}
		if err := visit(theirs, ours); err != nil {
			return err
		}
	}
}

// expect fails unless the cursor has the rows of a page.
func (c *cursor) expect(ctx context.Context, p page) error {
	return c.join(ctx, p, func(theirs, ours shard.Row) error {
		if !sameRow(theirs, ours) {
			return differedAt(p.at)
		}
		return nil
	})
}

func sameRow(a, b shard.Row) bool {
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.Revision == b.Revision && a.KeyMeta == b.KeyMeta
}
