package client

import (
	"context"
	"errors"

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
func (c *Client) DeleteRange(ctx context.Context, start, end []byte, opts ...CallOption) (
	_ DeleteRangeResult, err error) {
	c, report := c.observe(ctx, "DeleteRange")
	defer report.end(&err)
	res, err := c.deleteRange(ctx, start, end, opts)
	if err != nil {
		return res, &OpError{Op: "delete range", Key: start, Err: err}
	}
	return res, nil
}

func (c *Client) deleteRange(ctx context.Context, start, end []byte, opts []CallOption) (done DeleteRangeResult, err error) {
	done.Next = start
	o, err := collectOptions(takesRetries, opts)
	if err != nil {
		return done, err
	}
	if _, err := c.keys.span(start, end); err != nil {
		return done, err
	}
	small, err := c.deleteSmallRange(ctx, start, end, o, &done)
	if err == nil && !small {
		err = c.deleteLargeRange(ctx, start, end, o, &done)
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
