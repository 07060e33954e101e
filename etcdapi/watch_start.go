package etcdapi

// A watch from now begins after the newest revision that was allocated, and the write of such a revision may still be
// on its way. A read through this API waits for that write, but a native read does not. So a client that watches and
// then reads natively would get the write from neither.
//
// The stream therefore holds "created" back until the router has chosen the watch's start, as client.Client.Watch does
// (router/watch_start.go). The watch has joined its group by then, and the stream's other watches go on. If the router
// chooses an earlier revision, the watch is set back to it, and "created" names that one: a client that resumes there
// misses nothing. etcd does the same on a member that lags.
//
// The router is not asked if the node's own replicas are closed up to the start, or get there within a round trip. All
// writes up to it are then committed, so every linearizable read sees them.
//
// The members of a group share a barrier if no revision was allocated between their starts. A watch with a start
// revision, which is all that Kubernetes opens, needs none.

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/shard"
)

// startBarrier opens when the watches of a group that were asked for at a revision may begin.
type startBarrier struct {
	revision client.Revision
	opened   <-chan struct{}
	after    client.Revision // is their start; it is set before the barrier opens
}

// serves reports whether a watch that is asked for at a revision may share the barrier, which may be nil. An earlier
// start is not passed on, because the shard may have recovered since.
func (b *startBarrier) serves(revision client.Revision) bool {
	if b == nil || b.revision < revision {
		return false
	}
	select {
	case <-b.opened:
		return b.after == b.revision
	default:
		return true
	}
}

// startConfig is what a barrier needs.
type startConfig struct {
	span      shard.Span
	revisions client.Revisions
	open      watchOpener
	await     func(router.WatchStartOptions, func(client.Revision, error)) // Server.awaitWatchStart
}

// barrier returns the barrier of a new member that watches from now.
func (m *groupMember) barrier(cfg startConfig) *startBarrier {
	g := m.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.start.serves(cfg.revisions.Newest) {
		g.start = m.newBarrierLocked(cfg)
	}
	return g.start
}

// newBarrierLocked asks the router for the member's start.
//
// Some readers cannot wait for "created", such as a script that has started `etcdctl watch` in the background. Leaders
// let those wait, but only if a subscription tells them of the watch's start (replica/watch_start.go). A member
// that reads the group's source has none, so a watcher that selects no events stands in for it.
func (m *groupMember) newBarrierLocked(cfg startConfig) *startBarrier {
	ctx, open := context.WithCancel(context.Background()) // its end closes the watcher that stands in
	b := &startBarrier{revision: cfg.revisions.Newest, opened: ctx.Done()}
	options, standsIn := router.WatchStartOptions{Span: cfg.span, Revisions: cfg.revisions}, m.own == nil
	if standsIn { // the member was admitted without its shards, and thousands like it may begin at once
		key := m.group.key
		key.previous, key.noPuts, key.noDeletes = false, true, true
		standIn := key.options(b.revision, watchBufferBytesMin, nil)
		standIn.IdleMeter, options.IdleMeter = barrierMeter(m.memory), barrierMeter(m.memory)
		_, _ = cfg.open(ctx, standIn) // it fails only if the barrier does
	}
	cfg.await(options, func(after client.Revision, err error) {
		b.after = after
		if err == nil || !standsIn || errors.Is(err, client.ErrClosed) {
			open()
			return
		}
		// The member would not notice the refusal, so it waits until its start is old enough without a barrier.
		time.AfterFunc(router.WatchStartWaitMax, open)
	})
	return b
}

// barrierMeter counts a watcher as events of a stream, and fails rather than evict one.
func barrierMeter(memory *admission.EvictableReservation) func(bytes int) error {
	unreserved := 0
	return func(bytes int) error {
		if unreserved += bytes; bytes > 0 && memory.Budget().IsNearlyFull(bytes) {
			return errNoRoomToShare
		}
		_ = memory.ReserveTransient(unreserved) // the barrier outlasts the stream, for the other members
		unreserved = 0
		return nil
	}
}

// rewind sets a member back that has delivered nothing. It then catches up like a watch with a start revision.
func (m *groupMember) rewind(after client.Revision) {
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	m.closeOwnLocked()
	m.position = after
}

// heldAnswers keeps the responses to a stream's requests in order while some wait for barriers.
type heldAnswers struct {
	starts    []heldStart // none: nothing is held
	responses []*pb.WatchResponse
	watches   []*watch // are read when their "created" was sent
}

// heldStart is a watch from now that waits for its barrier.
type heldStart struct {
	*startBarrier
	member *groupMember
	// Set by noteCreated:
	watch   *watch
	created *pb.WatchResponse
}

// holdStart holds the answers from the "created" of a new member on.
func (s *watchStream) holdStart(m *groupMember, keys keySpan) {
	span := keys.full()
	if s.isClosedHere(span, s.known.Newest) {
		return
	}
	barrier := m.barrier(startConfig{span: span, revisions: s.known, open: openerOf(s.client), await: s.awaitWatchStart})
	s.held.starts = append(s.held.starts, heldStart{startBarrier: barrier, member: m})
}

// awaitWatchStart is router.Router.AwaitWatchStart, but tries the node's replicas first.
func (s *Server) awaitWatchStart(o router.WatchStartOptions, done func(after client.Revision, err error)) {
	newest := o.Revisions.Newest
	if !s.cfg.LocalReader.State(o.Span).Complete {
		s.client.Router().AwaitWatchStart(o, done)
		return
	}
	s.cfg.LocalReader.CloseUpTo(o.Span, newest, func() {
		if s.isClosedHere(o.Span, newest) {
			done(newest, nil)
			return
		}
		s.client.Router().AwaitWatchStart(o, done)
	})
}

// isClosedHere reports whether the node's replicas have all writes of a span up to a revision.
func (s *Server) isClosedHere(span shard.Span, revision client.Revision) bool {
	local := s.cfg.LocalReader.State(span)
	return local.Complete && local.Closed >= revision
}

// noteCreated completes the last start, if it is that of w.
func (h *heldAnswers) noteCreated(w *watch, created *pb.WatchResponse) {
	if n := len(h.starts); n > 0 && w.watcher == watcher(h.starts[n-1].member) {
		h.starts[n-1].watch, h.starts[n-1].created = w, created
	}
}

// adoptStart is called when the barrier has opened. It reports whether it has set the watch back.
func (h heldStart) adoptStart() (rewound bool) {
	if h.after >= h.watch.closed {
		return false
	}
	h.member.rewind(h.after)
	h.watch.closed, h.created.Header.Revision = h.after, int64(h.after)
	return true
}

// answer sends the response to a request, unless answers are held.
func (s *watchStream) answer(revision client.Revision, res *pb.WatchResponse) {
	if len(s.held.starts) == 0 {
		s.send(revision, res)
		return
	}
	res.Header = s.header(revision)
	s.held.responses = append(s.held.responses, res)
}

// begin reads a new watch, unless answers are held.
func (s *watchStream) begin(w *watch) {
	if len(s.held.starts) == 0 {
		s.next(w)
		return
	}
	s.held.watches = append(s.held.watches, w)
}

// releaseAnswers sends what is held when all barriers are open. Meanwhile it serves the events of earlier watches.
func (s *watchStream) releaseAnswers() {
	held := s.held
	s.held = heldAnswers{}
	var rewound []*watch
	for len(held.starts) > 0 {
		select {
		case <-s.ctx.Done():
			return
		case <-s.deliveries.Ready():
			s.serveDeliveries()
		case <-held.starts[0].opened:
			if isRewound := held.starts[0].adoptStart(); isRewound {
				rewound = append(rewound, held.starts[0].watch)
			}
			held.starts = held.starts[1:]
		}
	}
	if len(rewound) > 0 && !s.refresh() { // these may meet a compaction of which the node has not heard
		return
	}
	for _, w := range rewound {
		w.compacted = s.known.Compacted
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
