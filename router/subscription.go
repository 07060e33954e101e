package router

import (
	"bytes"
	"sort"

	"github.com/kiloraft/kiloraft/internal/planted"
	"github.com/kiloraft/kiloraft/shard"
)

// subscription is the part of a watch that lies in one shard. It belongs to the turn.
//
// It is a request that gets many responses. When one has an error, or the connection is lost, the request is routed again
// like any read. The next attempt begins after the closed revision. Two rules keep events from arriving twice:
//
//   - Events above the closed revision are dropped. They are the beginning of a revision that fills several responses.
//   - Responses to the earlier attempt are ignored from the moment when it has failed. Its request ID is forgotten then.
//
// The node sends events while it has credit, which is the free part of this subscription's share of the buffer. Events that
// are not closed take no room there. So the subscription that holds the others back always gets credit.
type subscription struct {
	watch   *Watch
	span    shard.Span
	request Request

	closed     shard.Revision
	events     []shard.Event // that were not delivered, in order
	complete   int           // the first so many are closed
	closedSize int           // of these
	openSize   int           // of the others

	// Of the current attempt:
	answered bool // the request is sent, and stays so until the turn changes that
	credit   int
	asked    shard.Revision
}

// firstCreditMax is small, because the number of a watch's shards is not known when the first ones are asked.
const firstCreditMax = 16 << 10

// subscribe adds a subscription, which the watch starts when it is served.
func (w *Watch) subscribe(span shard.Span, closed shard.Revision) *subscription {
	s := &subscription{watch: w, span: span, closed: closed}
	q := &s.request
	*q = Request{router: w.router, kind: shard.KindWatch, key: span.Start, subscription: s, internal: func(_ shard.Result, err error) { w.fail(err) }}
	q.backoff.owner, q.startRevision = q, shard.MaxRevision
	w.subscriptions = append(w.subscriptions, s)
	return s
}

func (s *subscription) command() shard.Command {
	return shard.Command{Kind: shard.KindWatch, Start: s.span.Start, End: s.span.End, Revision: s.closed, Watch: s.watch.options.Flags, Bytes: uint64(s.credit)}
}

// resume prepares an attempt in a shard. Another subscription takes over what lies beyond its end.
func (s *subscription) resume(end []byte) {
	if !planted.On(planted.UnclosedEventsKept) {
		clear(s.events[s.complete:])
		s.events, s.openSize = s.events[:s.complete], 0
	}
	if bytes.Compare(end, s.span.End) < 0 {
		s.watch.subscribe(shard.Span{Start: end, End: s.span.End}, s.closed)
		s.watch.serveLater()
		s.span.End = end
	}
	s.answered, s.asked, s.credit = false, 0, min(max(s.share()-s.closedSize, 0), firstCreditMax)
	s.request.command = shard.AppendCommand(s.request.command[:0], new(s.command()))
}

// share returns the subscription's part of the watch's buffer.
func (s *subscription) share() int {
	return min(s.watch.options.BufferBytes/len(s.watch.subscriptions)+1, shard.WatchCreditMax)
}

// bytes estimates the subscription's memory, here and on its node. Without events that is four times what the node counts.
func (s *subscription) bytes() int {
	return 4*(requestBytes+len(s.span.Start)+len(s.span.End)) + s.closedSize + s.openSize
}

// received takes a response without an error, and keeps its memory.
func (s *subscription) received(res *shard.Result) {
	w, q, before := s.watch, &s.request, len(s.events)
	var err error
	if s.events, err = shard.DecodeEvents(s.events, res.Value); err != nil {
		w.fail(err)
		return
	}
	for i := before; i < len(s.events); i++ {
		size := s.events[i].Size(w.options.Flags)
		s.credit -= size
		s.openSize += size
		w.wanted = max(w.wanted, s.events[i].Revision)
	}
	if res.Revision > s.closed { // the attempt works, so the next failure is the first one
		q.backoffs, q.immediateRetries, q.readFaults, q.askedDirectory = 0, 0, 0, false
	}
	s.answered, s.closed = true, res.Revision
	for ; s.complete < len(s.events) && s.events[s.complete].Revision <= s.closed; s.complete++ {
		size := s.events[s.complete].Size(w.options.Flags)
		s.openSize -= size
		s.closedSize += size
	}
	w.serveLater()
}

// take removes and returns the events up to a closed revision.
func (s *subscription) take(upTo shard.Revision) []shard.Event {
	n := sort.Search(s.complete, func(i int) bool { return s.events[i].Revision > upTo })
	taken := s.events[:n:n]
	for i := range taken {
		s.closedSize -= taken[i].Size(s.watch.options.Flags)
	}
	if s.events, s.complete = s.events[n:], s.complete-n; len(s.events) == 0 {
		s.events = nil
	}
	return taken
}

// control renews the credit when half of the share is free, and asks the next question when the last one is answered.
func (s *subscription) control() {
	if !s.answered || s.request.node == nil {
		return
	}
	c := watchControl{id: s.request.id}
	if free := s.share() - s.closedSize - s.credit; free > s.share()/2 {
		c.credit = free
		s.credit += free
	}
	if wanted := s.watch.wanted; s.asked <= s.closed && s.closed < wanted {
		s.asked, c.closeUpTo = wanted, wanted
	}
	if c.credit != 0 || c.closeUpTo != 0 {
		s.request.conn.sendControl(c)
	}
}

func (s *subscription) cancel() {
	q, n := &s.request, s.request.node
	if q.router.withdraw(q) {
		n.conn.sendControl(watchControl{id: q.id, cancel: true})
	}
	q.state = stateDone
}

// plantedRecipient is for planted bugs. It returns a response's request also if that is a subscription whose attempt has failed.
func (conn *connection) plantedRecipient(p *shard.Response) *Request {
	if q := conn.outstanding[p.ID]; q != nil {
		if q.subscription != nil && p.Err != nil {
			conn.plantedFailed, conn.plantedID = q, p.ID
		}
		return q
	}
	q := conn.plantedFailed
	if q == nil || p.ID != conn.plantedID || p.Err != nil || q.subscription.watch.err != nil {
		return nil
	}
	if q.node == nil || q.state == stateSent && planted.On(planted.EarlierAttemptHeard) {
		return q
	}
	return nil
}

// watchControl is a command of shard.KindWatchControl. The zero value asks for a sign of life.
type watchControl struct {
	id        uint64
	credit    int
	closeUpTo shard.Revision
	cancel    bool
}

// isQuestion reports whether the node responds. It does not to credit or a cancellation.
func (c watchControl) isQuestion() bool { return c.id == 0 || c.closeUpTo != 0 }

func (conn *connection) sendControl(c watchControl) {
	conn.node.mu.Lock()
	conn.controls = append(conn.controls, c)
	conn.node.mu.Unlock()
	conn.router.flushLater(conn.node)
}

// controlsPerFrameMax leaves room in a frame for requests.
const controlsPerFrameMax = frameBytes / 2 / frameOverhead

// packControlsLocked adds controls to a frame of requests, and returns their number.
func (conn *connection) packControlsLocked(buf []byte) ([]byte, int) {
	var scratch [commandOverhead]byte
	n := min(len(conn.controls), controlsPerFrameMax)
	for _, c := range conn.controls[:n] {
		command := shard.AppendCommand(scratch[:0], &shard.Command{Kind: shard.KindWatchControl, Bytes: uint64(c.credit), Revision: c.closeUpTo, Remove: c.cancel})
		buf = shard.AppendRequest(buf, &shard.Request{ID: c.id, Command: command})
	}
	conn.controls = conn.controls[n:]
	return buf, n
}
