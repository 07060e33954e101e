package client

import (
	"bytes"
	"context"
	"errors"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// How a scan reads a range that lies in many shards.
//
// The simple case is a small limit, and a first shard that has enough rows. One request to it is
// all: it needs no revision, because the rows of one shard are one state anyway.
//
// Several shards have no state in common. So the scan asks for the newest revision of the cluster,
// and reads every shard at it, the first one again.
//
// One shard after the other would take a round trip for each, and a range may lie in thousands that
// are nearly empty. So the range is cut into segments, one for each shard, and a page of several
// segments is under way at the same time. How many depends on what the scan has found:
//
//	pages that the caller still wants      at most prefetchPages
//	+ 3 for each shard in a row that had next to nothing
//
// So a small limit over full shards requests one page. Over empty shards every answer lets four
// requests follow, and the number of pages under way grows as fast.
//
// A caller that gives no small limit may still leave after one row, as a cursor's Seek does. So such a scan is growing
// at first: it prefetches nothing, and a page has up to pageGrowth times what the caller has read. With rows of 10 KiB,
// the pages have 64 KiB, 480 KiB, and 4 MiB from then on.
const (
	firstPageRows  = 128
	firstPageBytes = 64 << 10
	pageGrowth     = 8
	// grownPageRows is above defaultPageRows, so that a long scan makes up for the requests of its small pages.
	grownPageRows = 2 * defaultPageRows

	// prefetchPages is how many full pages may be under way, or wait to be read.
	prefetchPages = 4
	prefetchBytes = prefetchPages * shard.PageBytesMax
	// segmentsMax bounds the pages under way of a count, or if shards are nearly empty. Together they may have
	// prefetchBytes, and one value each.
	segmentsMax = 64
)

// segment is a part of a scan's range that lies in one shard, as far as is known. One page of it
// is under way, or waits to be read.
type segment struct {
	span  shard.Span // what was not read yet
	found int        // rows so far
	rows  int        // that a page of full size may have
	// The same in bytes of keys and values.
	foundBytes, bytes int
	page              *call // nil while there is none
}

// run hands the pages of the range to yield, in order, until yield returns false or the caller has
// all that it wants.
func (s *scan) run(ctx context.Context, yield func([]shard.Row) bool) error {
	if s.revision == 0 {
		first := s.readLatest
		if (s.o.Stale || s.o.ofTx) && !isEmpty(s.unread) {
			first = s.readChosen
		}
		if more, err := first(ctx, yield); err != nil || !more {
			return err
		}
	}
	s.reportRevision()
	if s.countOnly {
		return s.countSegments(ctx)
	}
	return s.readSegments(ctx, yield)
}

func (s *scan) isGrowing() bool {
	return s.startsSmall && pageGrowth*s.takenRows < s.pageRows && pageGrowth*s.takenBytes < shard.PageBytesMax
}

// pageCommand returns the request for the next page of a span, which has at most bytesMax.
func (s *scan) pageCommand(span shard.Span, bytesMax int) shard.Command {
	rows, size := min(s.rowsLeft, s.pageRows), min(s.bytesLeft, shard.PageBytesMax, bytesMax)
	if s.isGrowing() {
		rows = min(rows, max(firstPageRows, pageGrowth*s.takenRows))
		size = min(size, max(firstPageBytes, pageGrowth*s.takenBytes))
	}
	return s.command(span, rows, size)
}

func (s *scan) reportRevision() {
	if s.o.At != nil {
		*s.o.At = s.revision
	}
}

// readLatest reads the first page of the latest state, if one shard has enough, and determines the
// revision of the scan. It reports whether there is more to read.
func (s *scan) readLatest(ctx context.Context, yield func([]shard.Row) bool) (more bool, err error) {
	if !isEmpty(s.unread) {
		// If the caller wants to know the revision, that of a shard would do only for the keys of the
		// shard: it may be below writes to others that were acknowledged before.
		onePage := s.rowsLeft <= s.pageRows && s.o.At == nil && !s.startsSmall
		cmd := s.pageCommand(s.unread, shard.PageBytesMax)
		res, err := s.c.do(ctx, newCall(), &cmd, &router.Options{OneShard: !onePage})
		if err == nil {
			err = checkPage(&res, s.unread, s.o.Reverse)
		}
		switch {
		case err == nil && (!onePage || res.Resume == nil || len(res.Rows) >= s.rowsLeft):
			return s.takeFirst(&res, yield), nil
		case err == nil:
			s.emptyShards = 1 // nearly: the first shard had fewer rows than a page
		case !errors.Is(err, shard.ErrSpansShards):
			return false, err
		}
	} else if s.o.At == nil {
		return false, nil
	}
	s.revision, err = s.c.newestRevision(ctx)
	return true, err
}

// readChosen is readLatest for a stale scan, or the first read of a transaction. The replica of the first page chooses
// the revision.
func (s *scan) readChosen(ctx context.Context, yield func([]shard.Row) bool) (more bool, err error) {
	cmd := s.pageCommand(s.unread, shard.PageBytesMax)
	if s.o.ofTx {
		cmd.AtNewest = true
	} else {
		cmd.AnyReplica, cmd.Stale = true, true
	}
	if cmd.AtNewest && !s.c.router.IsActive(cmd.ClusterVersion()) {
		s.revision, err = s.c.newestRevision(ctx)
		return true, err
	}
	res, err := s.c.do(ctx, newCall(), &cmd, &router.Options{})
	if err == nil {
		err = checkPage(&res, s.unread, s.o.Reverse)
	}
	return err == nil && s.takeFirst(&res, yield), err
}

// takeFirst takes a first page, whose revision becomes that of the scan. It reports whether there is more to read.
func (s *scan) takeFirst(res *shard.Result, yield func([]shard.Row) bool) bool {
	s.revision = res.Revision
	s.reportRevision()
	more := s.take(res, s.unread)
	s.unsent = s.unread
	return yield(res.Rows) && more && !isEmpty(s.unread)
}

// readSegments reads what was not read yet at the revision of the scan.
func (s *scan) readSegments(ctx context.Context, yield func([]shard.Row) bool) error {
	defer s.cancelPages()
	for {
		if err := s.requestPages(ctx); err != nil {
			return err
		}
		if len(s.segments) == 0 {
			return nil
		}
		if err := ctx.Err(); err != nil { // waitPage does not notice it if the page has arrived
			return err
		}
		p := s.segments[0]
		res, err := s.waitPage(ctx, p)
		if err != nil {
			return err
		}
		prefetches := !s.isGrowing()
		more := s.take(&res, p.span)
		s.advance(&p.span, res.Resume)
		s.countEmpty(p, &res)
		if isEmpty(p.span) {
			s.segments = s.segments[1:]
		} else if len(s.segments) == 1 && isEmpty(s.unsent) {
			// The last segment may lie in several shards: cut it anew.
			s.unsent, s.segments, s.boundaries = p.span, nil, nil
		}
		if more && prefetches { // requested before the caller has handled this page
			if err := s.requestPages(ctx); err != nil {
				return err
			}
		}
		if !yield(res.Rows) || !more {
			return nil
		}
	}
}

// take cuts off what the caller does not want of a page of span. It reports whether the caller wants
// more.
func (s *scan) take(res *shard.Result, span shard.Span) (more bool) {
	s.count += int64(res.Count)
	n, largest := 0, 0
	for ; n < len(res.Rows) && s.rowsLeft > 0 && s.bytesLeft > 0; n++ {
		size := len(res.Rows[n].Key) + len(res.Rows[n].Value)
		s.rowsLeft, s.bytesLeft, largest = s.rowsLeft-1, s.bytesLeft-size, max(largest, size)
		s.takenBytes += size
	}
	s.takenRows += n
	if s.bytesLeft < largest { // a shard ends its page before the row that does not fit, which is worth no request
		s.bytesLeft = 0
	}
	resume := res.Resume
	if n < len(res.Rows) {
		if resume = res.Rows[n].Key; s.o.Reverse {
			resume = res.Rows[n-1].Key // the end of the rest, which does not belong to it
		}
		res.Rows = res.Rows[:n]
	}
	s.advance(&span, resume)
	if s.o.Reverse {
		s.unread.End = span.End
	} else {
		s.unread.Start = span.Start
	}
	return s.rowsLeft > 0 && s.bytesLeft > 0
}

// countEmpty counts shards in a row that had next to nothing, and notes the size of the last one.
func (s *scan) countEmpty(p *segment, res *shard.Result) {
	p.found += len(res.Rows)
	p.foundBytes += res.Bytes()
	s.shardRows, s.shardBytes = 0, 0
	if isEmpty(p.span) {
		if s.pastFirstShard { // the scan may have begun near the end of the first
			s.shardRows, s.shardBytes = p.found, p.foundBytes
		}
		s.pastFirstShard = true
	}
	if isEmpty(p.span) && p.found <= p.rows/8 && p.foundBytes <= p.bytes/8 {
		s.emptyShards++
	} else {
		s.emptyShards = 0
	}
}

// segmentsWanted returns how many pages may be under way.
func (s *scan) segmentsWanted() int {
	if s.countOnly {
		return segmentsMax
	}
	pages := prefetchPages
	if s.isGrowing() {
		pages = 1
	} else if s.rowsLeft < prefetchPages*s.pageRows {
		pages = (s.rowsLeft + s.pageRows - 1) / s.pageRows
	}
	wanted := pages + 3*s.emptyShards
	if s.shardRows > 0 && s.rowsLeft <= s.pageRows {
		// The next shards are probably like the last one.
		needed := min((s.rowsLeft-1)/s.shardRows, s.bytesLeft/s.shardBytes) + 1
		wanted = min(max(wanted, prefetchPages), needed)
	}
	return min(wanted, segmentsMax)
}

// requestPages requests a page of each segment that has none, after it has cut as many segments as are
// wanted.
func (s *scan) requestPages(ctx context.Context) error {
	n := s.segmentsWanted()
	for len(s.segments) < n && !isEmpty(s.unsent) {
		s.segments = append(s.segments, &segment{span: s.cutSegment(n)})
	}
	var added []*segment
	var requests []*router.Request // submitted together, so that each node gets one frame
	var err error
	for _, p := range s.segments {
		if p.page != nil || err != nil {
			continue
		}
		p.page, p.rows = newCall(), min(s.pageRows, s.rowsLeft)
		p.bytes = min(shard.PageBytesMax, s.bytesLeft)
		cmd := s.pageCommand(p.span, prefetchBytes/n)
		err = s.c.prepare(ctx, p.page, &cmd, router.Options{PreferLeader: s.o.ofTx && !s.o.Stale})
		added, requests = append(added, p), append(requests, &p.page.request)
	}
	if err == nil && len(requests) > 0 {
		err = s.c.router.Submit(requests...)
	}
	if err != nil {
		for _, p := range added {
			p.page.free()
			p.page = nil
		}
	}
	return err
}

// waitPage returns the page of a segment.
func (s *scan) waitPage(ctx context.Context, p *segment) (shard.Result, error) {
	x := p.page
	p.page = nil
	cancelled := s.c.wait(ctx, x.wake, &x.request)
	res, err := s.c.result(&x.request)
	if !cancelled {
		x.free()
	}
	if err == nil {
		err = checkPage(&res, p.span, s.o.Reverse)
	}
	return res, err
}

// cancelPages cancels the pages that are under way.
func (s *scan) cancelPages() {
	for _, p := range s.segments {
		if p.page != nil {
			// The call is not awaited, so it must not be reused.
			s.c.router.Cancel(&p.page.request, context.Canceled)
		}
	}
}

// cutSegment removes the next segment from what was not requested yet: the part in the shard in which
// it begins, or all of it if that shard is not known. If the shard has changed, a page ends where its
// shard does, and the segment has more pages. n is how many segments may be cut in a row.
func (s *scan) cutSegment(n int) shard.Span {
	if len(s.boundaries) == 0 {
		s.boundaries = s.shardBoundaries(n)
	}
	span := s.unsent
	if len(s.boundaries) > 0 {
		boundary := s.boundaries[0]
		s.boundaries = s.boundaries[1:]
		if bytes.Compare(span.Start, boundary) < 0 && bytes.Compare(boundary, span.End) < 0 {
			if s.o.Reverse {
				span.Start = boundary
			} else {
				span.End = boundary
			}
		}
	}
	if s.o.Reverse {
		s.unsent.End = span.Start
	} else {
		s.unsent.Start = span.End
	}
	return span
}

// shardBoundaries returns the full keys at which the scan leaves the next shards, at most n. It
// returns none if the first of them is not known.
func (s *scan) shardBoundaries(n int) [][]byte {
	boundaries := make(chan [][]byte, 1)
	if !s.c.router.ShardBoundaries(s.unsent, s.o.Reverse, n, func(keys [][]byte) { boundaries <- keys }) {
		return nil
	}
	return <-boundaries
}
