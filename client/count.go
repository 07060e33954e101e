package client

import (
	"context"

	"github.com/kiloraft/kiloraft/shard"
)

// Count returns how many keys of [start, end) have a value at a revision; 0: the latest. Empty bounds are unbounded.
// Up to 64 shards count at the same time, each from an index, so the cost grows with the shards of the range and not with its
// keys. Right after a split or a merge the count waits until that shard is indexed. Errors are those of Scan.
func (c *Client) Count(ctx context.Context, start, end []byte, at Revision) (_ int64, err error) {
	c, report := c.observe(ctx, "Count")
	defer report.end(&err)
	s, err := c.newScan(&ScanOptions{Start: start, End: end, Revision: at, PageRows: shard.PageRowsMax})
	if err == nil {
		s.countOnly = true
		err = s.run(ctx, func([]shard.Row) bool { return true })
	}
	if err != nil {
		return 0, &OpError{Op: "count", Key: start, Err: err}
	}
	return s.count, nil
}

// countSegments counts what was not requested yet, at the revision of the scan. A sum has no order, so a segment that needs another
// page goes to the end of the queue and delays no other.
func (s *scan) countSegments(ctx context.Context) error {
	defer s.cancelPages()
	for {
		if err := s.requestPages(ctx); err != nil || len(s.segments) == 0 {
			return err
		}
		p := s.segments[0]
		s.segments = s.segments[1:]
		res, err := s.waitPage(ctx, p)
		if err != nil {
			return err
		}
		s.count += int64(res.Count)
		s.advance(&p.span, res.Resume)
		switch {
		case isEmpty(p.span):
		case isEmpty(s.unsent): // the segment may lie in several shards: cut it anew
			s.unsent, s.boundaries = p.span, nil
		default:
			s.segments = append(s.segments, p)
		}
	}
}
