package client

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/kiloraft/kiloraft/client/keyhistory"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// HistoryOptions select a page of a key's versions.
type HistoryOptions struct {
	Revision Revision // later versions are left out; 0: the newest. To continue, the Next of a page
	Limit    int      // versions; 0: 1,000
	KeysOnly bool     // versions without values
}

// HistoryPage has consecutive versions of a key. If Next and Compacted are both 0, the key had no older one.
type HistoryPage struct {
	Versions []Event  // puts and deletes, newest first, without Previous
	Revision Revision // at which the page was read
	Next     Revision // the HistoryOptions.Revision of the next page; 0 on the last
	// Compacted says on the last page where the history is cut off: versions below this revision, if there were any,
	// are no longer retained.
	Compacted Revision
}

// History returns a page of the retained versions of a key, also of a deleted one. A key without any is not an error.
// A page ends at the limit, or after 16 MiB of values. Its keys are the caller's slice; its values belong to the caller.
//
// A page of up to 10,000 versions and 4 MiB takes one request. Below cluster version 16, each version takes one.
//
// History needs the permission to read the key. It fails with ErrFutureRevision if the revision was not allocated yet.
// One that is compacted or older than the retention gives an empty page with Compacted.
func (c *Client) History(ctx context.Context, key []byte, o HistoryOptions) (_ HistoryPage, err error) {
	c, report := c.observe(ctx, "History")
	defer report.end(&err)
	page, err := c.history(ctx, key, o)
	if err != nil {
		return HistoryPage{}, &OpError{Op: "history", Key: key, Err: err}
	}
	return page, nil
}

func (c *Client) history(ctx context.Context, key []byte, o HistoryOptions) (page HistoryPage, err error) {
	if o.Limit < 0 {
		return page, &InvalidError{Field: "limit", Reason: "is negative"}
	}
	if o.Revision != 0 {
		if err := checkRevision(o.Revision); err != nil {
			return page, err
		}
	}
	o.Limit = cmp.Or(o.Limit, defaultPageRows)
	if !c.router.RequestVersion(clusterversion.V16) {
		return c.historyByReads(ctx, key, o)
	}
	for at, bytes := o.Revision, 0; len(page.Versions) < o.Limit && bytes < keyhistory.PageBytesMax; at = page.Next {
		x, err := c.newKeyCall(key)
		if err != nil {
			return page, err
		}
		cmd := shard.Command{Kind: shard.KindHistory, Key: x.key, Revision: at, AtNewest: at == 0, KeysOnly: o.KeysOnly,
			Limit: uint64(o.Limit - len(page.Versions))}
		res, err := c.do(ctx, x, &cmd, &router.Options{})
		if errors.Is(err, ErrCompacted) && at != 0 {
			res, err = shard.Result{Revision: at, Count: uint64(at) + 1}, nil
		}
		if err != nil {
			return page, err
		}
		page.Revision = cmp.Or(page.Revision, res.Revision)
		page.Versions = slices.Grow(page.Versions, len(res.Rows))
		for i := range res.Rows {
			v := Event{KeyValue: c.keys.keyValue(&res.Rows[i]), Deleted: res.Rows[i].Version == 0}
			if v.Key = key; v.Deleted || o.KeysOnly {
				v.Value = nil
			}
			page.Versions, bytes = append(page.Versions, v), bytes+len(v.Value)
		}
		if !res.Found {
			page.Next, page.Compacted = 0, Revision(res.Count)
			break
		}
		page.Next = Revision(res.Count) - 1
	}
	return page, nil
}

// historyByReads is history for a cluster without shard.KindHistory.
func (c *Client) historyByReads(ctx context.Context, key []byte, o HistoryOptions) (page HistoryPage, err error) {
	if o.Revision == 0 {
		if o.Revision, err = c.newestRevision(ctx); err != nil {
			return page, err
		}
	}
	found, err := keyhistory.ReadPage(historySource{ctx, c, key}, uint64(o.Revision), o.Limit)
	page = HistoryPage{Revision: o.Revision, Next: Revision(found.Next), Compacted: Revision(found.Compacted)}
	for _, v := range found.Versions {
		v.Put.Key, v.Put.Revision = key, Revision(v.Revision)
		if o.KeysOnly {
			v.Put.Value = nil
		}
		page.Versions = append(page.Versions, Event{KeyValue: v.Put, Deleted: v.Deleted})
	}
	return page, err
}

// historySource implements keyhistory.Source. Its errors are without their OpError.
type historySource struct {
	ctx    context.Context
	client *Client
	key    []byte
}

func (s historySource) ReadAt(revision uint64) (v keyhistory.Version[KeyValue], err error) {
	v.Put, err = s.client.GetAt(s.ctx, s.key, Revision(revision))
	switch {
	case errors.Is(err, ErrCompacted):
		return v, keyhistory.ErrCompacted
	case errors.Is(err, ErrNotFound):
		return v, nil
	}
	v.Revision, v.Bytes = uint64(v.Put.Revision), len(v.Put.Value)
	return v, errors.Unwrap(err)
}

func (s historySource) WatchDeletes(first, last uint64, found func(uint64)) (retained uint64, err error) {
	o := WatchOptions{Key: s.key, From: Revision(first), NoPuts: true}
	err = s.client.replay(s.ctx, o, Revision(last), func(e *Event) bool {
		found(uint64(e.Revision))
		return true
	})
	if compacted, ok := errors.AsType[*CompactedError](err); ok {
		return uint64(compacted.Threshold) + 1, nil
	}
	return 0, err
}

// replay calls each with the events of a watch up to a revision, until it returns false. It ends within
// Options.Timeout, whereas a watch waits for a majority without end. Its errors are without their OpError.
func (c *Client) replay(ctx context.Context, o WatchOptions, last Revision, each func(*Event) bool) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	w, err := c.Watch(ctx, o)
	if err != nil {
		return errors.Unwrap(err)
	}
	defer w.Close()
	w.RequestProgressTo(last)
	for {
		res, err := w.Next()
		if err != nil && ctx.Err() != nil {
			watched, _ := o.routerOptions(c.keys) // Watch has checked them
			return c.gaveUp(watched.Span, ctx.Err())
		}
		for i := range res.Events {
			if e := &res.Events[i]; e.Revision > last || !each(e) {
				return nil
			}
		}
		if err != nil || res.Revision >= last {
			return errors.Unwrap(err)
		}
	}
}
