package etcdapi

// A refusal belongs into the response "created", where clientv3 reports its reason. So a watch of a range is not
// answered before it was counted for the shards that the node knows. See watchStream.refuse for later refusals.

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

const (
	// modestWatches of a connection share a client with those of all other connections.
	modestWatches = 16
	// The nth watch of a stream has a buffer of watchBufferBytesMax/n. So a stream with many is slowed, not evicted.
	watchBufferBytesMax = 4 << 20
	watchBufferBytesMin = 16 << 10
)

// Reasons for refusing a watch, in etcd's words.
var (
	errWatchIDTaken    = errors.New("mvcc: duplicate watch ID provided on the WatchStream")
	errWatchRangeEmpty = errors.New("mvcc: watcher range is empty")
)

func (s *watchStream) create(q *pb.WatchCreateRequest) {
	opened, err := s.open(q, s.connection.Watches.Add(1))
	if err != nil {
		s.connection.Watches.Add(-1)
	}
	if errors.Is(err, admission.ErrTooManyWatches) {
		s.noteTooManyWatches()
		err = admission.ErrTooManyWatches
	}
	switch {
	case err != nil && s.memory.Err() != nil: // after an eviction the client resumes, and after a refusal it does not
		s.fail(s.memory.Err())
	case errors.Is(err, client.ErrClosed):
		s.fail(err)
	case err != nil:
		s.answer(s.known.Newest,
			&pb.WatchResponse{WatchId: noWatchID, Created: true, Canceled: true, CancelReason: err.Error()})
	default:
		s.add(q, opened)
	}
}

// noteTooManyWatches tells the operator of a refusal.
func (s *watchStream) noteTooManyWatches() {
	rpc.NoteRefusal(s.ctx, refusals.TooManyWatches)
	s.watchWarnings.Do(func() {
		s.cfg.Log.Warn("refusing new watches, because their memory is used up; "+
			"raise --memory, spread clients over more nodes, or find leaked watches with `kiloraft top`",
			"client", rpc.DescribeCaller(s.ctx, new(authn.FromContext(s.ctx))).Address,
			"client_watches", s.connection.Watches.Load(), "budget", words.Size(uint64(s.watchBudget.BytesMax())))
	})
}

// open opens the nth watch of the connection, and reserves its watchBytes.
func (s *watchStream) open(q *pb.WatchCreateRequest, n int64) (watcher, error) {
	keys := spanOf(watchKey(q), q.RangeEnd)
	switch {
	case !permitsWatch(authn.FromContext(s.ctx).Rights(), q):
		return nil, deny(s.ctx, pb.Watch_Watch_FullMethodName, q)
	case q.StartRevision < 0:
		return nil, rpctypes.ErrCompacted
	case keys.kind == noKeys:
		return nil, errWatchRangeEmpty
	case q.WatchId == noWatchID, q.WatchId != 0 && s.watches[q.WatchId] != nil:
		return nil, errWatchIDTaken
	}
	if err := s.admitter(q)(watchBytes); err != nil {
		return nil, err
	}
	opened, err := s.openWatcher(q, keys, n)
	if err != nil {
		_ = s.memory.ReserveIdle(-watchBytes) // fails only if the stream is ending
	}
	return opened, err
}

// admitter returns the rule that admits a watch. Any watch with a start revision may be one that its client resumes.
func (s *watchStream) admitter(q *pb.WatchCreateRequest) func(bytes int) error {
	if q.StartRevision > 0 {
		return s.memory.ReadmitIdle
	}
	return s.memory.AdmitIdle
}

func (s *watchStream) openWatcher(q *pb.WatchCreateRequest, keys keySpan, n int64) (watcher, error) {
	start, end := keys.bounds()
	resumed := q.PrevKv && s.isBelowCompacted(q.StartRevision)
	key := watchGroupKey{start: string(start), end: string(end), previous: q.PrevKv && !resumed,
		noPuts:    slices.Contains(q.Filters, pb.WatchCreateRequest_NOPUT),
		noDeletes: slices.Contains(q.Filters, pb.WatchCreateRequest_NODELETE)}
	after := s.known.Newest
	if q.StartRevision > 0 {
		after = client.Revision(q.StartRevision - 1)
	}
	m, err := s.watchGroups.join(key, after, s.known.Newest, memberConfig{
		ctx: s.ctx, memory: s.memory, admit: s.admitter(q), open: openerOf(s.clientForWatch(n)), backlog: &s.postponed,
		bufferBytes: max(watchBufferBytesMax/(len(s.watches)+1), watchBufferBytesMin)})
	if err != nil {
		return nil, err
	}
	if keys.kind != oneKey && m.isRefused() {
		m.Close()
		return nil, admission.ErrTooManyWatches
	}
	switch {
	case resumed:
		return newResumedWatcher(m, after+1, s.known.Newest), nil
	case q.StartRevision == 0:
		s.holdStart(m, keys)
	}
	return m, nil
}

// isRefused reports whether the shards of a new member's own watcher do not fit. It waits for a turn of the router.
func (m *groupMember) isRefused() bool {
	m.group.mu.Lock()
	own := m.own
	m.group.mu.Unlock()
	return own != nil && errors.Is(own.Check(), admission.ErrTooManyWatches)
}

// watchKey returns the first key of a watch.
func watchKey(q *pb.WatchCreateRequest) []byte {
	if len(q.Key) == 0 {
		return []byte{0} // the smallest
	}
	return q.Key
}

// clientForWatch returns the client for the nth watch of a connection. Watches of other keys get their own copies of
// an event, and a node answers a client in order. So a thousand copies would delay the events of all others.
func (s *Server) clientForWatch(n int64) *client.Client {
	if n > modestWatches {
		return s.cfg.BulkClient()
	}
	return s.cfg.WatchClient()
}

func (s *Server) openBulkWatcher(ctx context.Context, o client.WatchOptions) (clientWatcher, error) {
	return s.cfg.BulkClient().Watch(ctx, o)
}

// add makes an open watcher a watch of the stream. The connection and the reservation count it already.
func (s *watchStream) add(q *pb.WatchCreateRequest, opened watcher) {
	w := &watch{watcher: opened, id: q.WatchId, start: client.Revision(q.StartRevision), fragment: q.Fragment,
		prevKV: q.PrevKv, compacted: s.known.Compacted}
	if q.ProgressNotify {
		w.notify = notifyIdle
	}
	for taken := w.id == 0; taken; s.nextID++ {
		w.id, taken = s.nextID, s.watches[s.nextID] != nil
	}
	s.watches[w.id] = w
	rpc.RecordOf(s.ctx).OpenWatch(w.id, q.Key)
	created := &pb.WatchResponse{WatchId: w.id, Created: true}
	s.held.noteCreated(w, created)
	s.answer(s.known.Newest, created)
	switch {
	case w.start == 0:
		w.closed = s.known.Newest
		s.progress.told = max(s.progress.told, w.closed)
	case w.start < s.requested:
		s.cancel(w, s.known.Compacted)
		return
	}
	s.progress.include(w)
	s.begin(w)
}
