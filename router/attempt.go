package router

import (
	"bytes"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// attempt is one sending of a request: to whom, and how far it has got.
//
// While node is set the attempt is queued or sent there. The node's lock then guards the attempt,
// and what sending changes in the history, because a stream fills its frames from outside the
// router's queue.
type attempt struct {
	state attemptState
	node  *node // nil: neither queued nor sent

	list       *requestList // that holds the request: waiting, backing off or queued
	prev, next *Request
	conn       *connection // while sent
	id         uint64      // in the frames of conn
	queuedAt   time.Duration

	target shard.Target
	// command is the encoded command. For a range, it covers the part in the target's shard.
	command []byte
	part    shard.Span // the part of a range that command covers
	// detour: the target does not cover the key; its node is asked for what it knows.
	detour  bool
	backoff timer
}

// attemptState is the state of a request. Code that moves a request sets its state.
type attemptState byte

const (
	// stateRouting: the turn is choosing the next state. The request is in no list.
	stateRouting attemptState = iota
	// stateWaiting for the first contact with the cluster, for the directory, or for the window.
	stateWaiting
	// stateBackingOff until its timer expires, or until its route changes.
	stateBackingOff
	// stateThrottled until its timer expires: the server is busy or has no revision, so another
	// route does not help.
	stateThrottled
	// stateQueued at its node: provably not sent.
	stateQueued
	// stateSent in a frame: it may take effect at any time.
	stateSent
	stateDone
)

// setTarget sets the replica for the next attempt, and cuts a range or rows to the shard's span. A
// delete-range keeps its part once it carries the retry mark: all its attempts must be the same
// operation.
func (q *Request) setTarget(route *Route, replica shard.ReplicaID) {
	q.target = route.Target()
	q.target.Replica = replica
	if q.subscription != nil {
		q.subscription.resume(route.Descriptor.Span.End)
	}
	if q.restore != nil {
		q.command = q.restore.encode(q.command, route.Descriptor.Span.End)
	}
	if q.rangeCommand == nil || q.outcome.marked() {
		return
	}
	q.part = shard.Span{Start: q.rangeCommand.Start, End: q.rangeCommand.End}
	if bytes.Compare(q.part.Start, route.Descriptor.Span.Start) < 0 {
		q.part.Start = route.Descriptor.Span.Start
	}
	if bytes.Compare(route.Descriptor.Span.End, q.part.End) < 0 {
		q.part.End = route.Descriptor.Span.End
	}
	part := *q.rangeCommand
	if !q.stale || q.revision != 0 { // else the replica needs the whole range to choose a revision
		part.Start, part.End = q.part.Start, q.part.End
	}
	q.command = shard.AppendCommand(q.command[:0], &part)
}

// setResume completes the result of a range: one that reached the end of the shard's part
// goes on in the next shard, if the caller's range does.
func (q *Request) setResume(res *shard.Result) {
	switch {
	case q.rangeCommand == nil || res.Resume != nil:
	case !q.rangeCommand.Reverse && bytes.Compare(q.part.End, q.rangeCommand.End) < 0:
		res.Resume = bytes.Clone(q.part.End)
	case q.rangeCommand.Reverse && bytes.Compare(q.rangeCommand.Start, q.part.Start) < 0:
		res.Resume = bytes.Clone(q.part.Start)
	}
}

// requestList holds requests in order of arrival. A request is in at most one list.
type requestList struct {
	head, tail *Request
	len        int
}

func (l *requestList) push(q *Request) {
	q.list, q.prev, q.next = l, l.tail, nil
	if l.tail != nil {
		l.tail.next = q
	} else {
		l.head = q
	}
	l.tail = q
	l.len++
}

// pop removes and returns the first request, or nil.
func (l *requestList) pop() *Request {
	q := l.head
	if q != nil {
		l.remove(q)
	}
	return q
}

func (l *requestList) remove(q *Request) {
	if q.list != l {
		panic("a request is removed from a list that it is not in")
	}
	if q.prev != nil {
		q.prev.next = q.next
	} else {
		l.head = q.next
	}
	if q.next != nil {
		q.next.prev = q.prev
	} else {
		l.tail = q.prev
	}
	q.list, q.prev, q.next = nil, nil, nil
	l.len--
}
