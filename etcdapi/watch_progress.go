package etcdapi

// Progress at R tells a client that it has all events up to R. It resumes after R if the stream breaks.
//
// Invariant: progress at R is sent only to watches that were sent every event up to R, and none above. Otherwise a resumed
// watch would miss or repeat events. None of them starts above R.
//
// A progress request delays no event. The stream asks for the newest revision beside its work (closeAhead), and
// then begins a round:
//
//	1  choose a target that is not below that revision and that no watch has passed; ask each watch for progress up to it
//	2  send events as they come
//	3  when all have reached the target, answer with the highest revision that the stream has sent, if all have reached that
//
// One watch always has. But a request has one answer for all watches of the stream, and they advance independently. If one has
// overtaken another, no revision is true for both, and the round is repeated. Under heavy writes to several watches that may never
// end, unless events were held back. So after a few rounds each watch gets progress of its own, as with progress_notify. etcd's
// client delivers both kinds alike. More rounds follow, for clients that know only the common answer.

import (
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
)

const (
	// overtakenMax rounds in a row are overtaken before each watch gets its own answer.
	overtakenMax = 3
	// roundsMax bounds the rounds of one request.
	roundsMax = 100
	// notifyInterval is what kubeadm configures for etcd.
	notifyInterval = 5 * time.Second
	// notifyPhases is the number of moments in an interval at which streams may end theirs.
	notifyPhases = 10
)

// newestQuestion asks the cluster for its newest revision while the stream goes on. One is in flight at a time.
type newestQuestion struct {
	answer         chan client.Revision
	inFlight, next newestPurposes
}

type newestPurposes byte

const (
	forRequest newestPurposes = 1 << iota
	forNotify
)

// askNewest makes newestAnswered serve the purposes, with a revision that is not older than this call.
func (s *watchStream) askNewest(purposes newestPurposes) {
	q := &s.newest
	if q.next |= purposes; q.inFlight != 0 || q.next == 0 {
		return
	}
	q.inFlight, q.next = q.next, 0
	go func() {
		newest, ok := s.askOracle(s.ctx)
		var err error
		if !ok {
			newest, err = s.client.Revision(s.ctx)
		}
		if err != nil {
			s.fail(err)
			return
		}
		q.answer <- newest
	}()
	if q.inFlight&forRequest != 0 {
		s.closeAhead()
	}
}

// closeAhead asks the watches for the newest revision that the node knows, while the oracle is asked. That is mostly
// its answer, and the round then has nothing to wait for. No progress is sent before that answer.
func (s *watchStream) closeAhead() {
	known := s.cfg.LocalReader.Newest()
	for _, w := range s.watches { //order-free: watches are independent
		if w.closed < known {
			w.RequestProgressTo(known)
		}
	}
}

func (s *watchStream) newestAnswered(newest client.Revision) {
	s.known.Newest = max(s.known.Newest, newest)
	if s.newest.inFlight&forRequest != 0 {
		s.progress.requested = true
	}
	if s.newest.inFlight&forNotify != 0 {
		s.askQuietWatches()
	}
	s.newest.inFlight = 0
	s.askNewest(0)
}

// streamProgress is the state of a stream's progress requests.
type streamProgress struct {
	told       client.Revision // the highest revision after which the client would resume a watch
	requested  bool            // a request has its revision, and no round
	unanswered bool            // a request has had a round, and no answer of either kind
	roundsLeft int             // until the common answer is given up
	overtaken  int             // rounds since the last answer

	// Of the current round:
	target client.Revision     // 0: there is none
	behind map[*watch]struct{} // have not reached the target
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

// answerProgress ends the round if it is complete, and begins the next one if that is needed.
func (s *watchStream) answerProgress() {
	for p := &s.progress; len(p.behind) == 0 && (p.target != 0 || p.requested || p.roundsLeft > 0); {
		if p.target != 0 {
			s.endRound()
		} else {
			s.beginRound()
		}
	}
}

func (s *watchStream) beginRound() {
	p := &s.progress
	if p.requested {
		p.requested, p.unanswered, p.roundsLeft = false, true, roundsMax
	}
	p.roundsLeft--
	p.target, p.behind = max(s.known.Newest, p.told), map[*watch]struct{}{}
	for _, w := range s.watches { //order-free: watches are independent
		p.include(w)
	}
}

func (s *watchStream) endRound() {
	p := &s.progress
	revision := max(p.target, p.told)
	p.target = 0
	reached, started := true, len(s.watches) > 0
	for _, w := range s.watches { //order-free: conjunctions
		reached, started = reached && w.closed >= revision, started && w.start <= revision
	}
	if reached {
		if p.unanswered, p.roundsLeft, p.overtaken = false, 0, 0; started {
			s.sendProgress(noWatchID, revision)
		}
		return
	}
	if p.overtaken++; p.unanswered && p.overtaken >= overtakenMax {
		p.unanswered, p.overtaken = false, 0
		for _, w := range s.watches { //order-free: watches are independent
			if own := min(w.closed, revision); w.start <= own {
				s.sendProgress(w.id, own)
			}
		}
	}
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
	notifyQuiet                     // it had none in the last interval, and the stream asks for the newest revision
	notifyDue                       // it was asked for progress up to that
)

// untilIntervalEnds returns the length of a stream's next notify interval. Streams whose intervals end together share
// their round trips to the oracle and to the leaders, which are most of a notification's cost. With a single phase,
// thousands of notifications at once would delay events.
func untilIntervalEnds(now time.Time, interval time.Duration) time.Duration {
	return now.Add(interval).Round(interval / notifyPhases).Sub(now)
}

// endNotifyInterval finds the watches that are owed progress.
func (s *watchStream) endNotifyInterval() {
	var purposes newestPurposes
	for _, w := range s.watches { //order-free: watches are independent
		switch w.notify {
		case notifyActive:
			w.notify = notifyIdle
		case notifyIdle:
			w.notify, purposes = notifyQuiet, forNotify
		}
	}
	s.askNewest(purposes)
}

func (s *watchStream) askQuietWatches() {
	for _, w := range s.watches { //order-free: watches are independent
		if w.notify == notifyQuiet {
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
