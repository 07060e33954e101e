package etcdapi

// etcd's client resumes a watch after its last event. If it had none, it resumes at the revision of "created", not after it. A watch
// of quiet keys is below the compacted revision by then, because nodes compact by themselves. It is served all the same if
//
//   - no client has asked for that compaction, and
//   - its keys have not changed between its start and the compacted revision. The shards' leaders prove that.
//
// The events at the start itself are sent, as etcd sends them.

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
)

// refreshRequested finds out below which revision the requests' watches are refused. If it reports false, the stream has failed.
func (s *watchStream) refreshRequested(requests []*pb.WatchRequest) bool {
	s.requested = s.known.Compacted
	if !slices.ContainsFunc(requests, func(q *pb.WatchRequest) bool {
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

// resumedWatcher is a watch with previous values whose first revision is compacted. What the events of that revision
// replace may be gone. So it reads that revision in the group without previous values, and then joins the one with
// them.
type resumedWatcher struct {
	*groupMember
	start, newest client.Revision
	passed        bool // the first revision was delivered
	wanted        client.Revision
}

// newResumedWatcher takes over a member without previous values. newest is a revision that was allocated lately.
func newResumedWatcher(first *groupMember, start, newest client.Revision) *resumedWatcher {
	first.RequestProgressTo(start)
	return &resumedWatcher{groupMember: first, start: start, newest: newest}
}

func (w *resumedWatcher) next(done deliverFunc) {
	if !w.passed {
		w.groupMember.next(func(list eventList, closed client.Revision, err error) {
			list, _ = list.cutAbove(w.start)
			w.passed = closed >= w.start
			done(list, min(closed, w.start), err)
		})
		return
	}
	if !w.group.key.previous {
		if err := w.joinRest(); err != nil {
			done(eventList{}, 0, err)
			return
		}
	}
	w.groupMember.next(done)
}

func (w *resumedWatcher) joinRest() error {
	first, key := w.groupMember, w.group.key
	first.Close() // nothing changes it afterwards
	key.previous = true
	rest, err := first.group.all.join(key, w.start, w.newest, first.memberConfig)
	if err != nil {
		return err
	}
	if w.groupMember = rest; w.wanted > w.start {
		rest.RequestProgressTo(w.wanted)
	}
	return nil
}

func (w *resumedWatcher) RequestProgressTo(r client.Revision) {
	if w.wanted = max(w.wanted, r); w.group.key.previous {
		w.groupMember.RequestProgressTo(r)
	}
}
