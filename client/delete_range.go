package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// DeleteRangeResult says what a DeleteRange has done.
type DeleteRangeResult struct {
	Deleted  uint64   // keys; without those whose outcome is undetermined
	Revision Revision // of the delete; 0: nothing was removed
	Next     []byte   // the first user key that was not looked at; nil: the range is done
}

// DeleteRange removes all keys of [start, end) that have a value; empty bounds: unbounded. It removes all of them at one revision,
// or none, however many they are. A user needs the permission to read and to write the range. After more than
// 1,000 keys other reads and writes of the range wait for a while: see DeleteAllOp.
//
// If the keys are removed but could not be counted, the error is ErrUndetermined and the result has the revision.
func (c *Client) DeleteRange(ctx context.Context, start, end []byte, opts ...CallOption) (DeleteRangeResult, error) {
	res, err := c.deleteRange(ctx, start, end, opts)
	if err != nil {
		return res, &OpError{Op: "delete range", Key: start, Err: err}
	}
	return res, nil
}

func (c *Client) deleteRange(ctx context.Context, start, end []byte, opts []CallOption) (done DeleteRangeResult, err error) {
	done.Next = start
	o, err := collectOptions(takesRetries|takesProgress, opts)
	if err != nil {
		return done, err
	}
	span, err := userSpan(start, end)
	if err != nil {
		return done, err
	}
	small, err := c.deleteSmallRange(ctx, start, end, o, &done)
	if err == nil && !small {
		if err = c.deleteLargeRange(ctx, start, end, o, &done); shard.RefusedAsTooNew(err) {
			return c.deleteInPieces(ctx, span, &o, done)
		}
	}
	if err == nil && o.progress != nil {
		o.progress(done)
	}
	return done, err
}

func (c *Client) deleteLargeRange(ctx context.Context, start, end []byte, o callOptions, done *DeleteRangeResult) error {
	res, err := c.largeBatch(ctx, &BatchRequest{Then: []BatchOp{DeleteAllOp(start, end)}}, o)
	if done.Revision = res.Revision; err == nil {
		done.Deleted, done.Next = uint64(res.Results[0].Deleted), nil
	}
	return err
}

// deleteInPieces is for a cluster before version 6. It adds to done what it removes.
func (c *Client) deleteInPieces(ctx context.Context, rest shard.Span, o *callOptions, done DeleteRangeResult) (DeleteRangeResult, error) {
	routing := o.routerOptions()
	for more := bytes.Compare(rest.Start, rest.End) < 0; more; {
		// A scan fixes the bounds of the piece. So every attempt is about the same few keys of
		// one shard, and looks for earlier attempts only among those.
		page, err := c.do(ctx, newCall(nil), &shard.Command{Kind: shard.KindScan, Start: rest.Start, End: rest.End, Limit: shard.DeleteRangeMax, KeysOnly: true}, &router.Options{})
		if err != nil {
			return done, err
		}
		if err := checkPage(&page, rest, false); err != nil {
			return done, err
		}
		if n := len(page.Rows); n > 0 {
			piece := shard.Span{Start: page.Rows[0].Key, End: append(bytes.Clone(page.Rows[n-1].Key), 0)}
			err := c.deletePiece(ctx, piece, &routing, &done)
			if errors.Is(err, shard.ErrRangeTooWide) && !errors.Is(err, shard.ErrUndetermined) {
				// Keys were written and removed there since the scan. Another scan, from the
				// first key that is left, ends earlier.
				rest.Start = shard.UserKey(done.Next)
				continue
			}
			if err != nil {
				return done, err
			}
		}
		more = page.Resume != nil && bytes.Compare(page.Resume, rest.End) < 0
		if more {
			rest.Start = page.Resume
			done.Next = rest.Start[1:]
		} else {
			done.Next = nil
		}
		if o.progress != nil {
			o.progress(done)
		}
	}
	done.Next = nil
	return done, nil
}

// deleteSmallRange removes all keys of a range by a small batch, unless there are too many of them.
func (c *Client) deleteSmallRange(ctx context.Context, start, end []byte, o callOptions, done *DeleteRangeResult) (small bool, err error) {
	rows, resume, err := c.ScanPage(ctx, ScanOptions{Start: start, End: end, KeysOnly: true, PageRows: shard.DeleteRangeMax})
	if err != nil || resume != nil {
		return false, err
	}
	if len(rows) > 0 {
		res, err := c.smallBatch(ctx, &BatchRequest{Then: []BatchOp{DeleteRangeOp(start, end)}}, o)
		var invalid *shard.InvalidError
		switch {
		case errors.Is(err, shard.ErrUndetermined):
			return false, err
		case errors.Is(err, shard.ErrRangeTooWide), errors.As(err, &invalid):
			return false, nil // for example, keys were written since the scan, or the range has too many shards
		case err != nil:
			return false, err
		}
		done.Deleted, done.Revision = uint64(res.Results[0].Deleted), res.Revision
	}
	done.Next = nil
	return true, nil
}

// deletePiece removes the keys of a span. That takes one command, unless the shard was split or
// keys were written there since the scan.
func (c *Client) deletePiece(ctx context.Context, span shard.Span, routing *router.Options, done *DeleteRangeResult) error {
	for bytes.Compare(span.Start, span.End) < 0 {
		done.Next = span.Start[1:]
		res, err := c.do(ctx, newCall(nil), &shard.Command{Kind: shard.KindDeleteRange, Start: span.Start, End: span.End, Limit: shard.DeleteRangeMax}, routing)
		if err != nil {
			return err
		}
		done.Deleted += res.Count
		done.Revision = max(done.Revision, res.Revision)
		if res.Resume == nil {
			return nil
		}
		if bytes.Compare(res.Resume, span.Start) <= 0 || bytes.Compare(res.Resume, span.End) > 0 {
			return fmt.Errorf("%w: a delete-range that resumes outside its range", shard.ErrMalformed)
		}
		span.Start = res.Resume
	}
	return nil
}
