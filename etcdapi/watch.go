package etcdapi

// Each watch of a stream reads a watch of one of the node's clients, which it may share (watch_share.go). One goroutine serves all
// watches of a stream, and is the only one that sends.
//
// Invariants:
//   - A watch gets "created", then its events in order, and nothing after "canceled".
//   - A watch from now gets "created" when reads see the writes that precede it (watch_start.go).
//   - A revision is divided only into fragments. Nothing is sent between them (watch_large.go).
//   - A watch has one delivery in the stream at a time. If the client does not read, the watch's buffer fills, and later
//     events wait on the disks.
//   - Requests, watches and their events count in the stream's reservation.
//   - A limit of watches ends only the watch that exceeds it. Clients would open all watches of a failed stream again.
//     The exception is the stream that a modest connection displaces (package admission).
//   - "canceled" without "created" has a compacted revision, unless the client has asked for it.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	noWatchID = -1 // in a refusal, and in progress for all watches

	// About what each takes in memory, without keys and values:
	watchBytes        = 896
	watchRequestBytes = 256
	eventBytes        = 128

	// watchResponseBytes bounds a response of several revisions, and a fragment of several events.
	watchResponseBytes = 128 << 10
)

type watchService struct {
	*Server
	pb.UnimplementedWatchServer
}

// watchStream belongs to the goroutine of run, except for its queues.
type watchStream struct {
	*Server
	ctx        context.Context
	fail       context.CancelCauseFunc // ends ctx, and with it the stream and its watches
	memory     *admission.EvictableReservation
	connection *admission.Connection
	rpc        pb.Watch_WatchServer
	requests   *admission.Queue[*pb.WatchRequest] // nil follows the last one
	deliveries *admission.Queue[delivery]
	postponed  postponedWatches
	held       heldAnswers

	watches    map[int64]*watch
	nextID     int64
	known      client.Revisions // as of the last question
	requested  client.Revision  // watches that start below it are refused
	progress   streamProgress
	newest     newestQuestion
	halfClosed bool // no request follows; the stream lasts as long as its watches
}

// watcher gives a watch its events. Its methods are like those of *client.Watcher, and do not block.
type watcher interface {
	next(done deliverFunc)
	RequestProgressTo(client.Revision)
	Close()
}

// deliverFunc takes the next events of a watch, with which it has all up to closed. Those above closed are a fragment, as in a
// client.WatchResponse. It does not block.
type deliverFunc func(list eventList, closed client.Revision, err error)

type watch struct {
	watcher
	id       int64
	start    client.Revision // of the request; 0: now
	fragment bool
	prevKV   bool
	notify   notifyState
	closed   client.Revision // all events up to it were sent
	// compacted is the compacted revision when the watch began. Its events have no prev_kv, as in etcd: what they replaced is
	// compacted. Kubernetes' tests rely on that.
	compacted client.Revision
	divided   bool // its last response was a fragment
}

// delivery is a result of watcher.next.
type delivery struct {
	eventList
	joined joinedEvents // precede the list
	closed client.Revision
	watch  *watch
	err    error
	bytes  int // in the reservation
}

// Watch implements pb.WatchServer.
func (s watchService) Watch(stream pb.Watch_WatchServer) error {
	ctx := stream.Context()
	if authn.FromContext(ctx).Rights() == nil {
		return s.refuseWatches(stream)
	}
	memory := s.newWatchReservation(ctx).WithReceiver(rpc.CallOf(ctx).Receiver())
	defer memory.Close()
	return s.newWatchStream(ctx, memory, stream).run()
}

func (s *Server) newWatchStream(ctx context.Context, memory *admission.EvictableReservation, stream pb.Watch_WatchServer) *watchStream {
	ctx, fail := context.WithCancelCause(ctx)
	return &watchStream{Server: s, ctx: ctx, fail: fail, memory: memory, connection: memory.Connection(), rpc: stream, watches: map[int64]*watch{},
		postponed: postponedWatches{open: s.openBulkWatcher},
		requests:  admission.NewQueue[*pb.WatchRequest](memory), deliveries: admission.NewQueue[delivery](memory), newest: newestQuestion{answer: make(chan client.Revision, 1)}}
}

func (s *watchStream) run() error {
	defer s.closeWatches()
	go s.receive()
	interval := cmp.Or(s.cfg.ProgressInterval, notifyInterval)
	timer := time.NewTimer(untilIntervalEnds(time.Now(), interval))
	defer timer.Stop()
	for s.ctx.Err() == nil && (!s.halfClosed || len(s.watches) > 0) {
		select {
		case <-s.ctx.Done():
		case <-s.requests.Ready():
			s.serveRequests()
		case <-s.deliveries.Ready():
			s.serveDeliveries()
		case <-timer.C:
			timer.Reset(untilIntervalEnds(time.Now(), interval))
			s.endNotifyInterval()
		case newest := <-s.newest.answer:
			s.newestAnswered(newest)
		}
		s.answerProgress()
	}
	return context.Cause(s.ctx)
}

func (s *watchStream) closeWatches() {
	for _, w := range s.watches { //order-free: watches are independent
		w.Close()
	}
	s.connection.Watches.Add(-int64(len(s.watches)))
}

func (s *watchStream) receive() {
	q, err := s.rpc.Recv()
	for ; err == nil; q, err = s.rpc.Recv() {
		s.requests.Put(q, watchRequestBytes+proto.Size(q))
	}
	if errors.Is(err, io.EOF) {
		s.requests.Put(nil, 0)
	} else {
		s.fail(err)
	}
}

func (s *watchStream) send(revision client.Revision, res *pb.WatchResponse) {
	res.Header = s.header(revision)
	s.sendMessage(res)
}

// sendMessage sends nothing after a failure, so that a client never sees a gap.
func (s *watchStream) sendMessage(res proto.Message) {
	if s.ctx.Err() != nil {
		return
	}
	if err := s.rpc.SendMsg(res); err != nil {
		s.fail(err)
	}
}

// refresh asks for the cluster's revisions. If it reports false, the stream has failed.
func (s *watchStream) refresh() bool {
	known, err := s.client.Revisions(s.ctx)
	if err != nil {
		s.fail(err)
		return false
	}
	s.known = known
	return true
}

// refreshFor is refresh for the watches that some requests create. One from now meets no compaction, unless it is set
// back (releaseAnswers).
func (s *watchStream) refreshFor(requests []*pb.WatchRequest) bool {
	creates := func(q *pb.WatchRequest) bool { return q.GetCreateRequest() != nil }
	namesStart := func(q *pb.WatchRequest) bool { return q.GetCreateRequest().GetStartRevision() != 0 }
	switch {
	case !slices.ContainsFunc(requests, creates):
		return true
	case slices.ContainsFunc(requests, namesStart):
		return s.refresh()
	}
	newest, ok := s.askOracle(s.ctx)
	if !ok {
		return s.refresh()
	}
	compacted := max(s.known.Compacted, s.cfg.Compactions.Compacted())
	s.known = client.Revisions{Newest: newest, Compacted: min(compacted, newest)}
	return true
}

// serveRequests serves all requests that wait. Those that create watches share one question for the revisions.
func (s *watchStream) serveRequests() {
	requests, bytes := s.requests.Take()
	defer s.memory.Release(bytes)
	if !s.refreshFor(requests) || !s.refreshRequested(requests) {
		return
	}
	for _, q := range requests {
		switch {
		case s.ctx.Err() != nil:
			return
		case q == nil:
			s.halfClosed = true
		case q.GetCreateRequest() != nil:
			s.create(q.GetCreateRequest())
		case q.GetCancelRequest() != nil:
			if w := s.watches[q.GetCancelRequest().WatchId]; w != nil {
				s.cancel(w, 0)
			}
		case q.GetProgressRequest() != nil:
			s.askNewest(forRequest)
		}
	}
	s.releaseAnswers()
}

// cancel ends a watch. compacted is 0 if its client has asked for that.
func (s *watchStream) cancel(w *watch, compacted client.Revision) { s.cancelBecause(w, compacted, "") }

// refuse ends a watch that meets a limit after "created". clientv3 takes "canceled" without a compacted revision for
// the answer to its own request, and closes the watch's channel without an error. The revision is the first one that
// the client lacks, so a client that watches again from there misses nothing.
func (s *watchStream) refuse(w *watch, reason error) {
	s.cancelBecause(w, max(w.start, w.closed+1), reason.Error())
}

func (s *watchStream) cancelBecause(w *watch, compacted client.Revision, reason string) {
	w.Close()
	delete(s.watches, w.id)
	rpc.RecordOf(s.ctx).CloseWatch(w.id)
	s.connection.Watches.Add(-1)
	delete(s.progress.behind, w)
	_ = s.memory.ReserveIdle(-watchBytes) // fails only if the stream is ending
	s.answer(max(s.known.Newest, s.progress.told),
		&pb.WatchResponse{WatchId: w.id, Canceled: true, CompactRevision: int64(compacted), CancelReason: reason})
}

// next asks for the next delivery of a watch.
func (s *watchStream) next(w *watch) {
	w.next(func(list eventList, closed client.Revision, err error) {
		d := s.newDelivery(w, list, closed, err)
		s.deliveries.Put(d, d.bytes)
	})
}

func (s *watchStream) newDelivery(w *watch, list eventList, closed client.Revision, err error) delivery {
	d := delivery{eventList: list, closed: closed, watch: w, err: err, bytes: sizeOfEvents(list.events)}
	if d.bytes > 0 && d.bytes < s.watchBudget.BytesMax()/2 { // a larger one may never fit
		s.memory.SetResumable()
	}
	return d
}

func (s *watchStream) serveDeliveries() {
	deliveries, _ := s.deliveries.Take() // each releases its own bytes
	for i := range deliveries {
		w := deliveries[i].watch
		s.deliver(deliveries[i])
		deliveries[i] = delivery{}
		for w.divided && s.watches[w.id] == w && s.ctx.Err() == nil {
			s.deliver(s.await(w))
		}
	}
}

func (s *watchStream) deliver(d delivery) {
	w := d.watch
	if d.joined.memory != nil {
		defer d.joined.close()
	}
	compacted, isCompacted := errors.AsType[*client.CompactedError](d.err)
	tooLarge, isTooLarge := errors.AsType[*tooLargeError](d.err)
	invalid, isInvalid := errors.AsType[*client.InvalidError](d.err)
	switch {
	case s.watches[w.id] != w:
	case isTooLarge:
		rpc.NoteRefusal(s.ctx, refusals.AnswerTooLarge)
		s.cancelBecause(w, tooLarge.revision+1, tooLarge.Error())
	case errors.Is(d.err, admission.ErrTooManyWatches): // a new watch has found more shards than fit
		s.noteTooManyWatches()
		s.refuse(w, admission.ErrTooManyWatches)
	case shard.RefusedInput(d.err) == shard.InputWatch: // by a leader with less memory than this node, which logs that
		s.refuse(w, invalid)
	case isInvalid: // the watch was checked when it began, so the fault is not its client's
		s.fail(status.Errorf(codes.Unavailable, "a shard has refused this node's request%s; watch again after the "+
			"last revision received", becauseOf(s.ctx, invalid)))
	case isCompacted:
		if s.refresh() {
			s.cancel(w, max(s.known.Compacted, compacted.Threshold+1))
		}
	case errors.Is(d.err, admission.ErrRevisionTooLarge):
		s.fail(admission.ErrRevisionTooLarge)
	case d.err != nil:
		s.fail(d.err)
	case w.meetsCompacted(d.events):
		s.cancel(w, s.known.Compacted)
	case d.endsInFragment() && !w.fragment:
		whole, fragment := d.cutAbove(d.closed)
		s.sendEvents(delivery{eventList: whole, joined: d.joined, closed: d.closed, watch: w})
		go s.join(delivery{eventList: fragment, closed: d.closed, watch: w, bytes: d.bytes})
		return
	default:
		if s.sendEvents(d); !w.divided {
			s.notifyIfDue(w)
			s.next(w)
		}
	}
	s.memory.Release(d.bytes)
}

// sendEvents sends the events of a delivery. A header has the revision of the last event: some clients resume after the one, and some
// after the other.
func (s *watchStream) sendEvents(d delivery) {
	w, list := d.watch, d.eventList
	for ; len(list.events) > 0; d.joined = (joinedEvents{}) {
		events := list.events
		n := responseLength(events, w.fragment)
		for w.divided && events[n-1].Revision > events[0].Revision { // clients join fragments under the header of the first one
			n--
		}
		last := events[n-1].Revision
		w.divided = last > d.closed || n < len(events) && events[n].Revision == last
		res := &pb.WatchResponse{Header: s.header(last), WatchId: w.id, Fragment: w.divided}
		s.sendMessage(&eventsResponse{WatchResponse: res, joined: d.joined, list: list.slice(0, n), compacted: w.compacted})
		list, s.progress.told = list.slice(n, len(events)), max(s.progress.told, last)
		if w.notify != notifyNever {
			w.notify = notifyActive
		}
	}
	s.progress.advance(w, d.closed)
}

// responseLength returns how many events the next response has: what fits, and at least a revision or, with fragments, an event.
func responseLength(events []client.Event, fragment bool) (n int) {
	bytes := 0
	for i := range events {
		if bytes += sizeOfEvent(&events[i]); bytes > watchResponseBytes && n > 0 {
			break
		}
		if fragment || i+1 == len(events) || events[i+1].Revision != events[i].Revision {
			n = i + 1
		}
	}
	return n
}

func sizeOfEvents(events []client.Event) (bytes int) {
	for i := range events {
		bytes += sizeOfEvent(&events[i])
	}
	return bytes
}

func sizeOfEvent(e *client.Event) int {
	if e == nil {
		return 0
	}
	return eventBytes + len(e.Key) + len(e.Value) + sizeOfEvent(e.Previous)
}
