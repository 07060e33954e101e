package etcdapi

// etcd's client resumes a watch after its last event. If it had none, it resumes at the revision of "created", not after it. A watch
// of quiet keys is below the compacted revision by then, because nodes compact by themselves. It is served all the same if
//
//   - no client has asked for that compaction, and
//   - its keys have not changed between its start and the compacted revision. The shards' leaders prove that.
//
// The events at the start itself are sent, as etcd sends them.

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
)

// refreshRequested finds out below which revision the requests' watches are refused. If it reports false, the stream has failed.
func (s *watchStream) refreshRequested(requests []*pb.WatchRequest) bool {
	s.requested = s.known.Compacted
	if s.cfg.RequestedCompaction == nil || !slices.ContainsFunc(requests, func(q *pb.WatchRequest) bool {
		return s.isBelowCompacted(q.GetCreateRequest().GetStartRevision())
	}) {
		return true
	}
	requested, err := s.cfg.RequestedCompaction(s.ctx)
	if err != nil {
		s.fail(err)
		return false
	}
	s.requested = min(s.requested, requested)
	return true
}

func (s *watchStream) isBelowCompacted(start int64) bool {
	return start > 0 && client.Revision(start) < s.known.Compacted
}

// meetsCompacted reports whether one of the events is between the watch's start and its compacted revision. An event
// at the compacted revision counts if the watch wants its prev_kv, which is compacted.
func (w *watch) meetsCompacted(events []client.Event) bool {
	return w.start < w.compacted && slices.ContainsFunc(events, func(e client.Event) bool {
		return (w.start < e.Revision && e.Revision < w.compacted) || (w.prevKV && e.Revision == w.compacted)
	})
}

// resumedWatcher is a watch with previous values whose first revision is compacted. What the events of that revision replace may be
// gone. So one watcher reads that revision without previous values, and another one the rest with them. It joins no group.
type resumedWatcher struct {
	*client.Watcher
	start client.Revision
	// openRest is nil once it was called.
	openRest func() (*client.Watcher, error)
	passed   bool // the first revision was delivered
	wanted   client.Revision
}

// openResumed opens a watch. admit is the IdleMeter of its first watcher.
func openResumed(ctx context.Context, c *client.Client, o client.WatchOptions, admit func(int) error) (watcher, error) {
	first, rest := o, o
	first.Previous, first.IdleMeter, rest.From = false, admit, o.From+1
	w, err := c.Watch(ctx, first)
	if err != nil {
		return nil, err
	}
	w.RequestProgressTo(o.From)
	return &resumedWatcher{Watcher: w, start: o.From, openRest: func() (*client.Watcher, error) { return c.Watch(ctx, rest) }}, nil
}

func (w *resumedWatcher) next(done deliverFunc) {
	if !w.passed {
		w.Watcher.NextFunc(func(res client.WatchResponse, err error) {
			res.Events = slices.DeleteFunc(res.Events, func(e client.Event) bool { return e.Revision > w.start })
			w.passed, res.Revision = res.Revision >= w.start, min(res.Revision, w.start)
			done(eventList{events: res.Events}, res.Revision, err)
		})
		return
	}
	if w.openRest != nil {
		w.Watcher.Close()
		rest, err := w.openRest()
		if err != nil {
			done(eventList{}, 0, err)
			return
		}
		if w.Watcher, w.openRest = rest, nil; w.wanted > w.start {
			rest.RequestProgressTo(w.wanted)
		}
	}
	w.Watcher.NextFunc(func(res client.WatchResponse, err error) { done(eventList{events: res.Events}, res.Revision, err) })
}

func (w *resumedWatcher) RequestProgressTo(r client.Revision) {
	if w.wanted = max(w.wanted, r); w.openRest == nil {
		w.Watcher.RequestProgressTo(r)
	}
}
