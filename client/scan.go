package client

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/listing"
)

// ScanOptions select the rows of a scan.
type ScanOptions struct {
	Start, End []byte // user keys, [Start, End); empty: unbounded
	Limit      int    // rows; 0: all
	Reverse    bool   // from End down to Start
	KeysOnly   bool   // rows without values
	PageRows   int    // rows of one request, at most 10,000; 0: 1,000, but see Scan
	PageBytes  int    // of keys and values at which ScanPage ends its page; 0: 4 MiB, which is also the most

	// Revision to read at, see AtRevision; 0: the latest when the scan begins.
	Revision Revision
	// AnyReplica lets any replica serve the scan; see the function AnyReplica. It has no effect on
	// requests that are made before the revision of the scan is known.
	AnyReplica bool
	// Stale reads from the nearest replicas; see the function Stale. At reports the revision.
	Stale bool
	// At, if not nil, is set to the revision of all rows, before the first row. It is never 0: a
	// scan at it returns the same rows.
	At *Revision

	// ofTx makes the scan read the cluster's newest revision if it has none, and else at a replica that is much nearer
	// than the leader.
	ofTx bool
}

const defaultPageRows = 1000

// Scan returns the rows of a range in order of their keys, or in reverse. All rows are of one
// revision, which includes every write that was acknowledged before the scan began, unless it is Stale.
// An error ends the scan; one that takes longer than the retention, or is overtaken by Compact, ends with
// ErrCompacted. Rows belong to the caller. Pages are prefetched, from several shards at the same time.
//
// A loop that ends early fetches little: the first page has at most 128 rows and 64 KiB, or one row, and later ones
// grow to 2,000 rows and 4 MiB. With PageRows, or a Limit of up to 1,000, the first page has its full size.
func (c *Client) Scan(ctx context.Context, o ScanOptions) iter.Seq2[KeyValue, error] {
	return func(yield func(KeyValue, error) bool) {
		c, report := c.observe(ctx, "Scan")
		s, err := c.newScan(&o)
		defer report.end(&err)
		if err == nil {
			if o.PageRows <= 0 && s.rowsLeft > s.pageRows {
				s.startsSmall, s.pageRows = true, grownPageRows
			}
			err = s.run(ctx, func(rows []shard.Row) bool {
				for i := range rows {
					if !yield(c.keys.keyValue(&rows[i]), nil) {
						return false
					}
				}
				return true
			})
		}
		if err != nil {
			err = &OpError{Op: "scan", Key: o.Start, Err: err}
			yield(KeyValue{}, err)
		}
	}
}

// ScanPage returns one page: at most PageRows rows, and no more than Limit, all of one revision.
// The next page is read from the same state if its Revision is the one that At was set to.
//
// resume is where the next page begins: its Start or, in reverse, its End; nil at the end of the
// range. A page crosses shards until it has its rows, or about PageBytes. Only the
// last page may have no rows.
func (c *Client) ScanPage(ctx context.Context, o ScanOptions) (rows []KeyValue, resume []byte, err error) {
	c, report := c.observe(ctx, "ScanPage")
	defer report.end(&err)
	s, err := c.newScan(&o)
	if err == nil {
		s.rowsLeft, s.bytesLeft = min(s.rowsLeft, s.pageRows), shard.PageBytesMax
		if o.PageBytes > 0 {
			s.bytesLeft = min(s.bytesLeft, o.PageBytes)
		}
		err = s.run(ctx, func(page []shard.Row) bool {
			rows = slices.Grow(rows, len(page))
			for i := range page {
				rows = append(rows, c.keys.keyValue(&page[i]))
			}
			return true
		})
	}
	if err != nil {
		return nil, nil, &OpError{Op: "scan", Key: o.Start, Err: err}
	}
	switch {
	case isEmpty(s.unread):
		return rows, nil, nil
	case o.Reverse:
		return rows, c.keys.userKey(s.unread.End), nil
	}
	return rows, c.keys.userKey(s.unread.Start), nil
}

// scan is the state of one scan.
type scan struct {
	c        *Client
	o        *ScanOptions
	revision Revision // of all rows; 0: not known yet
	pageRows int      // of one request

	startsSmall           bool // the caller may leave at any row
	takenRows, takenBytes int  // that were handed to the caller

	countOnly bool  // pages have no rows
	count     int64 // keys that they have counted

	// What the caller still wants.
	rowsLeft, bytesLeft int

	unread      shard.Span // what was not handed to the caller yet
	unsent      shard.Span // what was not requested yet
	segments    []*segment // what lies in between, in the order of the scan
	boundaries  [][]byte   // of the next shards, at which unsent will be cut
	emptyShards int        // in a row that had next to nothing

	shardRows, shardBytes int // of the segment that the last page has ended; 0 if it has ended none
	pastFirstShard        bool
}

func (c *Client) newScan(o *ScanOptions) (*scan, error) {
	span, err := c.keys.span(o.Start, o.End)
	if err != nil {
		return nil, err
	}
	if o.Revision != 0 {
		if err := checkRevision(o.Revision); err != nil {
			return nil, err
		}
	}
	s := &scan{c: c, o: o, unread: span, unsent: span, revision: o.Revision, pageRows: o.PageRows, rowsLeft: math.MaxInt, bytesLeft: math.MaxInt}
	if s.pageRows <= 0 {
		s.pageRows = defaultPageRows
	}
	s.pageRows = min(s.pageRows, shard.PageRowsMax)
	if o.Limit > 0 {
		s.rowsLeft = o.Limit
	}
	return s, nil
}

// isEmpty reports whether nothing is left of a span. An empty range is legal: callers that follow
// resume keys end with one.
func isEmpty(span shard.Span) bool { return bytes.Compare(span.Start, span.End) >= 0 }

// command returns the request for rows of a span.
func (s *scan) command(span shard.Span, rows, size int) shard.Command {
	nearest := (s.o.Stale || s.o.ofTx) && s.revision != 0
	return shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, Limit: uint64(rows), Bytes: uint64(size),
		Reverse: s.o.Reverse, KeysOnly: s.o.KeysOnly, CountOnly: s.countOnly, Revision: s.revision,
		AnyReplica: nearest || (s.o.AnyReplica && s.revision != 0), Stale: nearest}
}

// advance removes from a span what a page with the given Resume has covered.
func (s *scan) advance(span *shard.Span, resume []byte) {
	switch {
	case resume == nil && s.o.Reverse:
		span.End = span.Start
	case resume == nil:
		span.Start = span.End
	case s.o.Reverse:
		span.End = resume
	default:
		span.Start = resume
	}
}

// checkPage refuses a page with rows that are out of order, and one with rows or a Resume outside the
// scanned span.
func checkPage(res *shard.Result, span shard.Span, reverse bool) error {
	if n := len(res.Rows); n > 0 {
		if !span.Contains(res.Rows[0].Key) || !span.Contains(res.Rows[n-1].Key) {
			return fmt.Errorf("%w: a row outside the scanned range", shard.ErrMalformed)
		}
		for i := 1; i < n; i++ {
			if order := bytes.Compare(res.Rows[i-1].Key, res.Rows[i].Key); order == 0 || order > 0 != reverse {
				return fmt.Errorf("%w: rows of a scan that are out of order", shard.ErrMalformed)
			}
		}
	}
	if res.Resume != nil && (bytes.Compare(res.Resume, span.Start) < 0 || bytes.Compare(res.Resume, span.End) > 0) {
		return fmt.Errorf("%w: a page that resumes outside the scanned range", shard.ErrMalformed)
	}
	return nil
}

// PrefixEnd returns the first key after all keys that begin with prefix: the end of a range that
// starts with prefix. It is nil, which is no bound, if no byte of prefix is below 0xff.
func PrefixEnd(prefix []byte) []byte { return listing.PrefixEnd(prefix) }
