package etcdapi

// Progress at R tells a client that it has all events up to R. It resumes after R if the stream breaks.
//
// Invariant: progress at R is sent only to watches that were sent every event up to R, and none above. Otherwise a resumed
// watch would miss or repeat events. None of them starts above R.
//
// That is simple for one watch. But a progress request has one answer for all watches of the stream, and they advance
// independently. Under steady writes one of them is always ahead. So a request begins a round:
//
//	1  choose a target that no watch has passed, and ask each for progress up to it
//	2  hold back what is above the target
//	3  when all have reached it, send the progress, and then what was held
//
// A watch that catches up, or whose shard has no leader, must not stop the others. So the hold ends after holdTimeout. The
// round still waits for that watch, and is repeated if another one has passed the target by then.

import (
	"sort"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
)

const (
	holdTimeout = 250 * time.Millisecond
	// notifyInterval is what kubeadm configures for etcd.
	notifyInterval = 5 * time.Second
)

// streamProgress is the state of a stream's progress requests.
type streamProgress struct {
	told      client.Revision // the highest revision after which the client would resume a watch
	requested bool            // another round is needed

	// Of the current round:
	target   client.Revision     // 0: there is none
	behind   map[*watch]struct{} // have not reached the target
	holdEnds <-chan time.Time    // nil: nothing is held back
	held     []delivery
}

// include makes the round, if there is one, wait for a watch.
func (p *streamProgress) include(w *watch) {
	if w.closed < p.target {
		p.behind[w] = struct{}{}
		w.RequestProgressTo(p.target)
	}
}

// advance notes that a watch was sent all events up to a revision.
func (p *streamProgress) advance(w *watch, closed client.Revision) {
	if w.closed = max(w.closed, closed); w.closed >= p.target {
		delete(p.behind, w)
	}
}

func (p *streamProgress) holds(r client.Revision) bool { return p.holdEnds != nil && r > p.target }

// hold sends a delivery's events up to the target, and keeps the rest.
func (s *watchStream) hold(d delivery) {
	p := &s.progress
	n := sort.Search(len(d.Events), func(i int) bool { return d.Events[i].Revision > p.target })
	s.sendEvents(d.watch, d.Events[:n])
	p.advance(d.watch, p.target)
	d.Events = d.Events[n:]
	p.held = append(p.held, d)
}

func (s *watchStream) endHold() {
	held := s.progress.held
	s.progress.held, s.progress.holdEnds = nil, nil
	for i := range held {
		s.deliver(held[i])
		held[i] = delivery{}
	}
}

// answerProgress ends the round if it is complete, and begins the next one if that is needed.
func (s *watchStream) answerProgress() {
	for p := &s.progress; len(p.behind) == 0 && (p.target != 0 || p.requested); {
		if p.target != 0 {
			s.endRound()
		} else {
			s.beginRound()
		}
	}
}

func (s *watchStream) beginRound() {
	p := &s.progress
	p.requested, p.target = false, max(s.known.Newest, p.told)
	p.behind, p.holdEnds = map[*watch]struct{}{}, time.After(holdTimeout)
	for _, w := range s.watches { //order-free: watches are independent
		p.include(w)
	}
}

func (s *watchStream) endRound() {
	p, started := &s.progress, len(s.watches) > 0
	for _, w := range s.watches { //order-free: a conjunction
		started = started && w.start <= p.target
	}
	switch {
	case p.told > p.target:
		p.requested = true
	case started:
		s.sendProgress(noWatchID, p.target)
	}
	p.target = 0
	s.endHold()
}

func (s *watchStream) sendProgress(id int64, r client.Revision) {
	s.send(r, &pb.WatchResponse{WatchId: id})
	s.progress.told = max(s.progress.told, r)
}

// notifyState says whether a watch is owed progress that nobody has requested.
type notifyState byte

const (
	notifyNever  notifyState = iota // it was created without progress_notify
	notifyActive                    // it had an event in this interval
	notifyIdle                      // it had none
	notifyDue                       // it had none in the last interval, and was asked for progress
)

// endNotifyInterval asks the idle watches for progress.
func (s *watchStream) endNotifyInterval() {
	var idle []*watch
	for _, w := range s.watches { //order-free: watches are independent
		switch w.notify {
		case notifyActive:
			w.notify = notifyIdle
		case notifyIdle:
			idle = append(idle, w)
		}
	}
	if len(idle) > 0 && s.refresh() {
		for _, w := range idle {
			w.notify = notifyDue
			w.RequestProgressTo(s.known.Newest)
		}
	}
}

func (s *watchStream) notifyIfDue(w *watch) {
	if w.notify != notifyDue {
		return
	}
	if w.notify = notifyIdle; w.start <= w.closed {
		s.sendProgress(w.id, w.closed)
	}
}
