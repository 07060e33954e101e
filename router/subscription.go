package router

import (
	"bytes"
	"container/heap"
	"slices"
	"time"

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
// are not closed take no room there, unless they can be delivered as fragments (watch_fragment.go). So the subscription that holds
// the others back always gets credit.
type subscription struct {
	watch   *Watch
	span    shard.Span
	request Request

	before, after *subscription // its neighbours in order of key; nil at the ends

	closed     shard.Revision // its bundle and the watch's frontier may be above it
	shared     shard.Revision // closed events above it are exclusive (watch_merge.go)
	inParent   shard.Revision // the subscriptions from which it was split may hold events of its span up to it
	events     []shard.Event  // that are not merged, in order
	complete   int            // the first so many are closed
	closedSize int            // of these, and of the merged ones that were not delivered
	readySize  int            // of the latter
	openSize   int            // of the events that are not closed

	bundle     *bundle // nil: it is loose
	looseIndex int     // in Watch.loose
	renewing   bool    // in Watch.renewals
	located    bool    // a node has answered one of its attempts

	loanBytes int           // what it has beyond an equal share (watch_loan.go)
	starved   bool          // it has fallen behind for lack of credit since the watch was last served
	renewedAt time.Duration // when it last got credit

	// Of the current attempt:
	answered bool // the request is sent, and stays so until the turn changes that
	credit   int
	asked    shard.Revision
	omits    bool // the node may omit values
}

// firstCreditMax is small, because the number of a watch's shards is not known when the first ones are asked.
const firstCreditMax = 16 << 10

// subscribe adds a subscription, which the watch starts when it is served.
func (w *Watch) subscribe(span shard.Span, closed shard.Revision) *subscription {
	s := &subscription{watch: w, span: span, closed: closed, looseIndex: len(w.loose)}
	q := &s.request
	*q = Request{router: w.router, kind: shard.KindWatch, key: span.Start, subscription: s, internal: func(_ shard.Result, err error) { w.fail(err) }}
	q.backoff.owner, q.startRevision = q, shard.MaxRevision
	w.subscriptions, w.loose = append(w.subscriptions, s), append(w.loose, s)
	w.idleBytes += s.idleBytes()
	w.unlocated++
	return s
}

func (s *subscription) command() shard.Command {
	c := shard.Command{Kind: shard.KindWatch, Start: s.span.Start, End: s.span.End, Revision: s.closed, Watch: s.watch.options.Flags, Bytes: uint64(s.credit)}
	if s.omits {
		c.Watch |= shard.WatchOmitValues
	}
	if s.watch.start != nil && !s.located {
		c.Watch |= shard.WatchConfirmsStart
	}
	if len(s.watch.subscriptions) > 1 {
		c.Op.Sequence = s.watch.number
	}
	return c
}

// resume prepares an attempt in a shard. Another subscription takes over what lies beyond its end.
func (s *subscription) resume(end []byte) {
	w := s.watch
	s.leave()
	s.closed = max(s.closed, w.frontier)
	w.eventBytes -= s.openSize
	w.openBytes -= s.openSize
	clear(s.events[s.complete:])
	s.events, s.openSize = s.events[:s.complete], 0
	if bytes.Compare(end, s.span.End) < 0 {
		child := w.subscribe(shard.Span{Start: end, End: s.span.End}, s.closed)
		child.link(s, s.after)
		if child.inParent = s.inParent; s.complete > 0 {
			child.inParent = max(s.inParent, s.events[s.complete-1].Revision)
		}
		w.serveLater()
		w.idleBytes -= s.idleBytes()
		s.span.End = end
		w.idleBytes += s.idleBytes()
	}
	s.answered, s.asked, s.credit = false, 0, min(max(s.share()-s.closedSize, 0), firstCreditMax)
	s.omits = s.mayOmit()
	s.request.command = shard.AppendCommand(s.request.command[:0], new(s.command()))
}

// mayOmit reports whether the router's own node can supply the values of the attempt's shard.
func (s *subscription) mayOmit() bool {
	supplies := s.watch.router.cfg.SuppliesValues
	return supplies != nil && supplies(s.request.target.Shard)
}

// share returns the subscription's part of the watch's buffer.
func (s *subscription) share() int {
	return min(s.watch.equalShare()+s.loanBytes, shard.WatchCreditMax)
}

// usedBytes returns what counts against the share.
func (s *subscription) usedBytes() int {
	if s.watch.crowded {
		return s.closedSize + s.credit + s.openSize
	}
	return s.closedSize + s.credit
}

// idleBytes estimates the subscription's memory without events, here and on its node. It is four times what the node counts.
func (s *subscription) idleBytes() int {
	return 4 * (requestBytes + len(s.span.Start) + len(s.span.End))
}

// received takes a response without an error, and keeps its memory.
func (s *subscription) received(conn *connection, res *shard.Result) {
	w, q, before := s.watch, &s.request, len(s.events)
	var err error
	if s.events, err = shard.DecodeEvents(s.events, res.Value); err != nil {
		w.fail(err)
		return
	}
	repeated := before
	for ; repeated < len(s.events) && w.isRepeated(s.events[repeated]); repeated++ {
		s.credit -= s.events[repeated].Size(w.options.Flags)
	}
	s.events = slices.Delete(s.events, before, repeated)
	for i := before; i < len(s.events); i++ {
		size := s.events[i].Size(w.options.Flags)
		s.credit -= size
		s.openSize += size
		w.openBytes += size
		w.eventBytes += size
		w.wanted = max(w.wanted, s.events[i].Revision)
	}
	if res.Revision > s.closed { // the attempt works, so the next failure is the first one
		q.backoffs, q.immediateRetries, q.readFaults, q.askedDirectory = 0, 0, 0, false
	}
	if !s.located {
		s.located = true
		w.unlocated--
	}
	// Many watches never get an event, so the first credit is raised only when it is in use.
	keepsCredit := !s.answered && len(res.Value) == 0 && s.credit == firstCreditMax
	s.answered, s.closed = true, max(s.closed, res.Revision)
	if res.Count == 0 { // the node does not say which events are exclusive
		s.shared = max(s.shared, res.Revision)
	} else {
		s.shared = max(s.shared, shard.Revision(res.Count-1))
	}
	s.completeUpTo(res.Revision)
	s.setMembership(conn, res.Found)
	if !s.omits && len(res.Value) > 0 && s.mayOmit() {
		s.omits = true
		conn.sendControl(watchControl{id: q.id, flags: shard.WatchOmitValues})
	}
	// A page of history is planned to leave a little of the credit.
	if s.bundle == nil && (s.credit <= 0 || (len(res.Value) > 0 && s.credit < s.share()/4)) {
		s.starved = true
	}
	if !keepsCredit || mayCoalesce(s.before, s) || mayCoalesce(s, s.after) {
		s.renewLater()
	}
	w.serveLater()
}

// completeUpTo hands the events up to a closed revision to the merger.
func (s *subscription) completeUpTo(closed shard.Revision) {
	before := s.complete
	for ; s.complete < len(s.events) && s.events[s.complete].Revision <= closed; s.complete++ {
		size := s.events[s.complete].Size(s.watch.options.Flags)
		s.openSize -= size
		s.watch.openBytes -= size
		s.closedSize += size
	}
	if before == 0 && s.complete > 0 {
		heap.Push(&s.watch.heads, s)
	}
}

func (s *subscription) setMembership(conn *connection, member bool) {
	switch {
	case !member:
		s.leave()
	case s.bundle == nil:
		s.join(conn)
	case s.bundle.members == 1: // it needs no question about its own events
		s.bundle.closed = max(s.bundle.closed, s.closed)
	}
}

// isHeard reports whether the node has answered the current attempt, so that it can be sent controls.
func (s *subscription) isHeard() bool { return s.answered && s.request.node != nil }

// renewLater makes the watch look at the subscription's credit when it is served.
func (s *subscription) renewLater() {
	if w := s.watch; !s.renewing {
		s.renewing, w.renewals = true, append(w.renewals, s)
	}
}

// renew renews the credit when half of the share is free, or the loan has grown.
func (s *subscription) renew() {
	s.renewing = false
	before := s.loanBytes
	s.fitLoan()
	grown := s.loanBytes > before
	w, share, used := s.watch, s.share(), s.usedBytes()
	if w.current == s { // all others wait for its round trips
		share = max(share, min(w.options.BufferBytes, firstCreditMax))
	}
	if free := share - used; (free > share/2 || (grown && free > 0)) && s.isHeard() {
		s.credit += free
		s.renewedAt = w.router.now
		s.request.conn.sendControl(watchControl{id: s.request.id, credit: free})
	}
}

// ask asks the next question of a loose subscription when the last one is answered.
func (s *subscription) ask(wanted shard.Revision) {
	if s.asked <= s.closed && s.closed < wanted && s.isHeard() {
		s.asked = wanted
		s.watch.vouchFor(s.request.conn)
		s.request.conn.sendControl(watchControl{id: s.request.id, closeUpTo: wanted})
	}
}

func (s *subscription) cancel() {
	s.endAttempt()
	s.setLoan(0)
	s.request.state = stateDone
}

// endAttempt withdraws the request, and tells its node.
func (s *subscription) endAttempt() {
	s.leave()
	q, n := &s.request, s.request.node
	if q.router.withdraw(q) {
		n.conn.sendControl(watchControl{id: q.id, cancel: true})
	}
}

// watchControl is a command of shard.KindWatchControl. The zero value asks for a sign of life.
type watchControl struct {
	id        uint64
	watch     uint64 // instead of id: the question is for this watch's bundle
	credit    int
	closeUpTo shard.Revision
	flags     shard.WatchFlags // that the subscription gains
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
		command := shard.AppendCommand(scratch[:0], &shard.Command{Kind: shard.KindWatchControl, Op: shard.OpID{Sequence: c.watch}, Bytes: uint64(c.credit),
			Revision: c.closeUpTo, Watch: c.flags, Cancel: c.cancel})
		buf = shard.AppendRequest(buf, &shard.Request{ID: c.id, Command: command})
	}
	conn.controls = conn.controls[n:]
	return buf, n
}
