package client

import (
	"cmp"
	"context"
	"errors"

	"github.com/kiloraft/kiloraft/client/keyhistory"
)

// HistoryOptions select a page of a key's versions.
type HistoryOptions struct {
	Revision Revision // later versions are left out; 0: the newest. To continue, the Next of a page
	Limit    int      // versions; 0: 1,000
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
// A page takes one read and one watch that replays it. It takes a few more where the retained history ends, or if the
// key was written at a very uneven rate. It needs the permission to read the key. It fails with ErrFutureRevision if
// the revision was not allocated yet. One that is compacted or older than the retention gives an empty page with
// Compacted.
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
	source := &historySource{ctx: ctx, client: c, key: key}
	if o.Revision == 0 {
		if source.newest, err = source.read(ReportRevision(&o.Revision)); err != nil {
			return page, err
		}
		source.newestAt = uint64(o.Revision)
	}
	found, err := keyhistory.ReplayPage(source, uint64(o.Revision), cmp.Or(o.Limit, defaultPageRows))
	page = HistoryPage{Revision: o.Revision, Next: Revision(found.Next), Compacted: Revision(found.Compacted)}
	for _, v := range found.Versions {
		v.Put.Key, v.Put.Revision = key, Revision(v.Revision)
		page.Versions = append(page.Versions, Event{KeyValue: v.Put, Deleted: v.Deleted})
	}
	return page, err
}

// replayBufferBytesMin is the least buffer of a history's watch. A watch has no last revision, so up to a buffer of
// later versions arrives in vain.
const replayBufferBytesMin = 32 << 10

type keyVersion = keyhistory.Version[KeyValue]

// historySource implements keyhistory.Replayer. Its errors are without their OpError.
type historySource struct {
	ctx    context.Context
	client *Client
	key    []byte

	newest   keyVersion // what the read that has chosen the page's revision has found
	newestAt uint64     // that revision; 0: the caller has chosen it
}

func (s *historySource) ReadAt(revision uint64) (keyVersion, error) {
	if revision == s.newestAt {
		return s.newest, nil
	}
	return s.read(AtRevision(Revision(revision)))
}

func (s *historySource) read(at CallOption) (keyVersion, error) {
	kv, err := s.client.Get(s.ctx, s.key, at)
	switch {
	case errors.Is(err, ErrCompacted):
		return keyVersion{}, keyhistory.ErrCompacted
	case errors.Is(err, ErrNotFound):
		return keyVersion{}, nil
	}
	return versionOf(&Event{KeyValue: kv}), errors.Unwrap(err)
}

func versionOf(e *Event) keyVersion {
	return keyVersion{Revision: uint64(e.Revision), Deleted: e.Deleted, Put: e.KeyValue, Bytes: len(e.Value),
		Number: e.Version, Created: uint64(e.CreateRevision)}
}

func (s *historySource) WatchDeletes(first, last uint64, found func(uint64)) (retained uint64, err error) {
	return s.watch(WatchOptions{NoPuts: true}, first, last, func(v keyVersion) bool {
		found(v.Revision)
		return true
	})
}

func (s *historySource) Replay(first, last uint64, bytes int, found func(keyVersion) bool) (uint64, error) {
	return s.watch(WatchOptions{BufferBytes: max(bytes, replayBufferBytesMin)}, first, last, found)
}

func (s *historySource) watch(o WatchOptions, first, last uint64, found func(keyVersion) bool) (
	retained uint64, err error,
) {
	o.Key, o.From = s.key, Revision(first)
	err = s.client.replay(s.ctx, o, Revision(last), func(e *Event) bool { return found(versionOf(e)) })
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
