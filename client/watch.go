package client

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// WatchOptions say what a watch delivers. The zero value watches all keys from now on.
//
// To keep a copy of some keys, watch them from now and then read them. Or read them first, and watch from the revision
// after that of the read. A Stale read needs the second order.
type WatchOptions struct {
	// Key is one key to watch. If it is nil, the keys are those in [Start, End); an empty End means no end.
	Key        []byte
	Start, End []byte
	// From is the first revision whose events are delivered. It must be within the retention, or in the future.
	// An older one works if the keys are known not to have changed since, and nobody has called Compact above it. No
	// event below a revision of Compact is delivered. To follow a scan or an earlier watch, pass its revision plus one.
	//
	// 0 means from now: every write that a read after Watch has returned can lack, whichever client reads. The watch has
	// no write that was acknowledged before Watch was called, unless a shard of its range is unavailable.
	From Revision

	Previous  bool // events have the value that they replace
	NoPuts    bool // puts are left out
	NoDeletes bool // deletes are left out

	// ProgressInterval is how long Next waits for events before it requests progress; 0: forever.
	ProgressInterval time.Duration
	// BufferBytes bounds the events that wait for Next; 0: 8 MiB. Later ones wait on the nodes' disks. Without Fragments
	// a revision is held whole, and that of a large delete takes about 300 bytes for each key.
	BufferBytes int
	// Fragments lets a revision that does not fit into the buffer arrive in several responses. The watch then holds about twice BufferBytes
	// at most, whatever is deleted. See WatchResponse.Fragment.
	Fragments bool
	// Meter, if not nil, lets many watches share a bound. It is told by how many bytes the memory of the watch has grown or
	// shrunk: about 2 KiB for each shard, and the events that wait for Next. The sum is 0 soon after the end. It runs on
	// the client's event loop and must not block. An error ends the watch.
	Meter func(bytes int) error
	// IdleMeter, if not nil, replaces Meter for the memory that the watch takes for its shards. Meter then counts only
	// events, whose memory a reader can free. Watch itself makes the first call, and fails with its error.
	IdleMeter func(bytes int) error
	// Admit, if not nil, replaces IdleMeter for the growth of a new watch, so that a bound can refuse new watches and
	// spare older ones whose shards split. A watch is new until each of its shards has answered once. Bytes that Admit
	// refuses are not released later. It needs an IdleMeter.
	Admit func(bytes int) error
}

// Event is a put, or the delete of a key that had a value. A delete has only Key, Revision and Previous.
type Event struct {
	KeyValue
	Deleted bool
	// Previous is the put whose value the event replaces. It is nil if the event creates the key, or without
	// WatchOptions.Previous.
	Previous *Event
}

// KeyMeta is what a put records besides the value. Its fields are:
//
//	CreateRevision  Revision  of the put that created the key
//	Version         uint64    1 for that put, and one more with each later one
//	Lease           LeaseID   the key is deleted when this lease ends; 0: none
type KeyMeta = shard.KeyMeta

// CompactedError ends a watch whose next events are compacted or older than the retention. It wraps ErrCompacted.
// Scan the range again, and watch from the scan's revision plus one.
type CompactedError = shard.CompactedError

// WatchResponse is the next part of a watch. It belongs to the caller.
type WatchResponse struct {
	// Events are in order of revision, and of key within one. A revision is divided between responses only with
	// WatchOptions.Fragments. There are none in a report of progress.
	Events []Event
	// Revision says how far the watch has come: all events up to it were delivered. It is never in the future.
	Revision Revision
	// Fragment says that the last events are only some of those of Revision+1. The next response continues with more of them. A new
	// watch from Revision+1 delivers them all again.
	Fragment bool
}

// Watcher is an open watch. One goroutine at a time may call Next. The other methods are safe for concurrent use.
type Watcher struct {
	client   *Client
	watch    *router.Watch
	ctx      context.Context
	cancel   context.CancelCauseFunc
	stop     func() bool // keeps the end of the caller's context from canceling watch
	interval time.Duration
	from     Revision
	answers  chan watchAnswer                     // nil until Next waits
	answer   func([]shard.Event, Revision, error) // sends to answers
}

type watchAnswer struct {
	events []shard.Event
	closed Revision
	err    error
}

// Watch begins to watch keys, until ctx ends or the watcher is closed. It keeps none of the options' slices. It fails with
// an InvalidError if the range is empty or inverted.
//
// The watcher delivers every event once, in the one order of all writes, whichever shards hold the keys. It goes on by
// itself after splits, merges, moves, elections and lost connections. While a shard of the range has no majority, it waits.
//
// With a From of 0, Watch returns when the writes that precede the watch are visible to reads. An unavailable shard
// does not make it fail. The first watch that meets such a shard waits three seconds, even if Options.Timeout is
// shorter. Later ones return at once, and begin up to 33 seconds in the past; see Watcher.From.
func (c *Client) Watch(ctx context.Context, o WatchOptions) (_ *Watcher, err error) {
	inner, report := c.observe(ctx, "Watch")
	defer report.end(&err)
	w := &Watcher{client: c, interval: o.ProgressInterval}
	options, err := o.routerOptions(c.keys)
	switch {
	case err != nil: // it is wrapped below
	case o.From == 0:
		w.watch, err = inner.watchFromNow(ctx, &options)
	default:
		w.watch, err = c.router.Watch(options)
	}
	if err != nil {
		return nil, &OpError{Op: "watch", Key: o.Key, Err: err}
	}
	w.from = options.After + 1
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	// A function after w.ctx would give that context a map and a channel, which are a tenth of a watch's memory.
	w.stop = context.AfterFunc(ctx, func() { w.watch.Cancel(context.Cause(ctx)) })
	return w, nil
}

// watchFromNow sets o.After, and returns the watch when no read can lack a write that precedes it.
func (c *Client) watchFromNow(ctx context.Context, o *router.WatchOptions) (*router.Watch, error) {
	revisions, err := c.askRevisions(ctx)
	if err != nil {
		return nil, err
	}
	start := make(chan Revision, 1)
	watch, err := c.router.WatchFromNow(*o, revisions, func(after Revision) { start <- after })
	if err != nil {
		return nil, err
	}
	select {
	case o.After = <-start:
	case <-ctx.Done():
		watch.Cancel(ctx.Err())
		return nil, c.gaveUp(o.Span, ctx.Err())
	}
	if o.After == revisions.Newest {
		return watch, nil
	}
	watch.Cancel(ErrClosed)
	return c.router.Watch(*o)
}

func (w *Watcher) end(cause error) {
	w.cancel(cause)
	if stopped := w.stop(); stopped {
		w.watch.Cancel(cause)
	}
}

func (o *WatchOptions) routerOptions(keys *namespace) (r router.WatchOptions, err error) {
	r = router.WatchOptions{After: o.From - 1, BufferBytes: o.BufferBytes,
		Fragments: o.Fragments, Meter: o.Meter, IdleMeter: o.IdleMeter, Admit: o.Admit}
	if o.Previous {
		r.Flags |= shard.WatchPrevious
	}
	if o.NoPuts {
		r.Flags |= shard.WatchNoPuts
	}
	if o.NoDeletes {
		r.Flags |= shard.WatchNoDeletes
	}
	switch {
	case o.Key != nil && len(o.Start)+len(o.End) > 0:
		return r, &InvalidError{Field: "watch", Reason: "has both a key and a range"}
	case o.Key != nil:
		r.Span, err = keys.keySpan(o.Key)
	default:
		r.Span, err = keys.span(o.Start, o.End)
	}
	return r, err
}

// From returns the first revision whose events the watcher delivers.
func (w *Watcher) From() Revision { return w.from }

// Check returns the error that has ended the watch, or nil. It waits until the meters were told of all shards whose
// bounds the client has cached, but not for the network. One goroutine at a time may call it.
func (w *Watcher) Check() error {
	result := make(chan error, 1)
	w.watch.Check(func(err error) { result <- err })
	if err := <-result; err != nil {
		return &OpError{Op: "watch", Err: err}
	}
	return nil
}

// Next waits for events, or for progress that was requested. An error ends the watch, and later calls return it again:
//   - a CompactedError if the watch began before the retention or a compaction, or has fallen behind them;
//   - a DeniedError if the user may not read all its keys, or has lost that right;
//   - the cause of the watch's context, or ErrClosed if the watcher or the client was closed;
//   - an InvalidError if the client has too many watches on one node: about 240,000 for each GiB of its --memory,
//     and at least that many. A watch counts once for each shard.
func (w *Watcher) Next() (WatchResponse, error) {
	a := watchAnswer{err: w.ctx.Err()}
	if a.err == nil {
		a = w.await()
	}
	return w.responseOf(a)
}

// NextFunc is Next for a goroutine that serves many watches. It returns at once, and done is called once with the result.
// done may run on the client's event loop and must not block. Neither Next nor NextFunc may be called until then.
// ProgressInterval has no effect.
func (w *Watcher) NextFunc(done func(WatchResponse, error)) {
	w.watch.Next(func(events []shard.Event, closed Revision, err error) {
		done(w.responseOf(watchAnswer{events, closed, err}))
	})
}

func (w *Watcher) responseOf(a watchAnswer) (WatchResponse, error) {
	if a.err != nil {
		w.end(a.err)
		return WatchResponse{}, &OpError{Op: "watch", Err: context.Cause(w.ctx)}
	}
	res := WatchResponse{Revision: a.closed, Events: make([]Event, len(a.events))}
	for i := range a.events {
		res.Events[i] = w.eventOf(&a.events[i])
	}
	res.Fragment = len(a.events) > 0 && a.events[len(a.events)-1].Revision > a.closed
	return res, nil
}

func (w *Watcher) await() watchAnswer {
	if w.answers == nil {
		w.answers = make(chan watchAnswer, 1)
		w.answer = func(events []shard.Event, closed Revision, err error) {
			w.answers <- watchAnswer{events, closed, err}
		}
	}
	w.watch.Next(w.answer)
	if w.interval <= 0 {
		return <-w.answers
	}
	for {
		select {
		case a := <-w.answers:
			return a
		case <-time.After(w.interval):
			ctx, cancel := context.WithTimeout(w.ctx, max(w.interval, time.Second))
			go func() { // events must not wait for the meta shard
				defer cancel()
				_, _ = w.requestProgress(ctx, w.client.unobserved()) // it is repeated after the next interval
			}()
		}
	}
}

func (w *Watcher) eventOf(e *shard.Event) Event {
	key := w.client.keys.userKey(e.Key)
	out := Event{KeyValue: KeyValue{Key: key, Value: e.Value, Revision: e.Revision, KeyMeta: e.KeyMeta}}
	out.Deleted = e.Deleted()
	if e.Previous != nil {
		out.Previous = new(w.eventOf(e.Previous))
	}
	return out
}

// RequestProgress returns the newest revision of the cluster, as Client.Revision does. Next will return a response whose
// Revision is not below it, also if there are no events. A cache that follows the watch is up to date then.
func (w *Watcher) RequestProgress(ctx context.Context) (_ Revision, err error) {
	c, report := w.client.observe(ctx, "Watcher.RequestProgress")
	defer report.end(&err)
	return w.requestProgress(ctx, c)
}

func (w *Watcher) requestProgress(ctx context.Context, c *Client) (Revision, error) {
	newest, err := c.Revision(ctx)
	if err == nil {
		w.watch.RequestProgress(newest)
	}
	return newest, err
}

// RequestProgressTo is RequestProgress for a revision that the caller has got from the cluster. It does not block. A
// revision in the future may end the watch with ErrFutureRevision.
func (w *Watcher) RequestProgressTo(r Revision) { w.watch.RequestProgress(r) }

// Close ends the watch, and releases what it holds in the client and on the nodes. Closing twice is harmless.
func (w *Watcher) Close() { w.end(ErrClosed) }
