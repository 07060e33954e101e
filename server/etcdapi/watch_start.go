package etcdapi

// A watch from now begins after the newest revision that was allocated, and the write of such a revision may still be
// on its way. A read through this API waits for that write, but a native read does not. So a client that watches and
// then reads natively would get the write from neither.
//
// The stream therefore holds "created" back until the watched keys are closed up to the watch's start, as
// client.Client.Watch does. The watch has joined its group by then, and the stream's other watches go on.
//
// The members of a group share a barrier if no revision was allocated between their starts. A watch with a start
// revision, which is all that Kubernetes opens, needs none.

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

// startBarrier opens when no read can lack a write of a group's keys up to a revision, or after
// router.WatchStartWaitMax.
type startBarrier struct {
	revision client.Revision
	opened   <-chan struct{}
}

// barrier returns a channel that is closed when the member's client may be told of a watch from now.
func (m *groupMember) barrier(after client.Revision, open watchOpener) <-chan struct{} {
	g := m.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.start.revision < after {
		if m.own == nil { // it was admitted without its shards, and thousands like it may begin at once
			open = meteredOpener(open, m.memory)
		}
		g.start = startBarrier{after, g.key.awaitClosed(after, m.own == nil, open)}
	}
	return g.start.opened
}

// meteredOpener opens watchers that count as events of a stream, and fail rather than evict one.
func meteredOpener(open watchOpener, memory *admission.EvictableReservation) watchOpener {
	return func(ctx context.Context, o client.WatchOptions) (clientWatcher, error) {
		unreserved := 0
		o.IdleMeter = func(bytes int) error {
			if unreserved += bytes; bytes > 0 && memory.Budget().IsNearlyFull(bytes) {
				return errNoRoomToShare
			}
			_ = memory.ReserveTransient(unreserved) // the barrier outlasts the stream, for the other members
			unreserved = 0
			return nil
		}
		return open(ctx, o)
	}
}

// awaitClosed asks for progress with a watcher that selects no events and begins one revision earlier
// (router.AwaitClosed).
//
// Some readers cannot wait for "created", such as a script that has started `etcdctl watch` in the background. Leaders
// let those wait, but only if a subscription tells them of the watch's start (replica/watch_start.go). A member
// that reads the group's source has none, so a second watcher stands in for it.
func (k watchGroupKey) awaitClosed(revision client.Revision, standIn bool, open watchOpener) <-chan struct{} {
	ctx, cancel := context.WithTimeout(context.Background(), router.WatchStartWaitMax) // its end closes the watchers
	k.previous, k.noPuts, k.noDeletes = false, true, true
	if standIn {
		_, _ = open(ctx, k.options(revision, watchBufferBytesMin, nil)) // it fails only if the next one does
	}
	w, err := open(ctx, k.options(revision-1, watchBufferBytesMin, nil))
	finish := func(_ client.WatchResponse, err error) {
		// After a refusal, only time protects a member that would not notice it. A node of 0.14.0 also refuses a
		// revision that is older than the retention, but the write of that one is long over.
		if err == nil || !standIn || errors.Is(err, client.ErrClosed) || errors.Is(err, client.ErrCompacted) {
			cancel()
		}
	}
	if err != nil {
		finish(client.WatchResponse{}, err)
		return ctx.Done()
	}
	w.RequestProgressTo(revision)
	w.NextFunc(finish)
	return ctx.Done()
}

// heldAnswers keeps the responses to a stream's requests in order while some wait for barriers.
type heldAnswers struct {
	barriers  []<-chan struct{} // none: nothing is held
	responses []*pb.WatchResponse
	watches   []*watch // are read when their "created" was sent
}

// answer sends the response to a request, unless answers are held.
func (s *watchStream) answer(revision client.Revision, res *pb.WatchResponse) {
	if len(s.held.barriers) == 0 {
		s.send(revision, res)
		return
	}
	res.Header = s.header(revision)
	s.held.responses = append(s.held.responses, res)
}

// begin reads a new watch, unless answers are held.
func (s *watchStream) begin(w *watch) {
	if len(s.held.barriers) == 0 {
		s.next(w)
		return
	}
	s.held.watches = append(s.held.watches, w)
}

// releaseAnswers sends what is held when all barriers are open. Meanwhile it serves the events of earlier watches.
func (s *watchStream) releaseAnswers() {
	held := s.held
	s.held = heldAnswers{}
	for len(held.barriers) > 0 {
		select {
		case <-s.ctx.Done():
			return
		case <-s.deliveries.Ready():
			s.serveDeliveries()
		case <-held.barriers[0]:
			held.barriers = held.barriers[1:]
		}
	}
	for _, res := range held.responses {
		s.sendMessage(res)
	}
	for _, w := range held.watches {
		if s.watches[w.id] == w {
			s.next(w)
		}
	}
}
