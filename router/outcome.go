package router

import (
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// outcome is what is known of the attempts of a write so far. It never moves back. The
// package's documentation says why a write takes effect once.
type outcome byte

const (
	// unmarked: every attempt provably had no effect and will have none. The next one is
	// sent without the retry mark.
	unmarked outcome = iota
	// marked: attempts carry the retry mark, although none of this request can have taken effect.
	// Others may have sent the same operation, because its caller chose it; or a replica had
	// stopped before the attempt was proposed (shard.ErrStopped).
	marked
	// unmarkedLost: the unmarked attempt may have taken effect, and its answer is lost. Attempts
	// carry the retry mark.
	unmarkedLost
	// markedLost: the answer to a marked attempt is lost. That attempt may enter the log after later ones.
	markedLost
)

// marked reports whether attempts carry the retry mark.
func (o outcome) marked() bool { return o != unmarked }

// undetermined reports whether an attempt may have taken effect.
func (o outcome) undetermined() bool { return o >= unmarkedLost }

// answerLost handles an attempt of a write after which leavesOpen is true, or whose connection
// was lost. It either ends the write, or marks it and reports true: the caller sends it again.
func (r *Router) answerLost(q *Request, cause error) bool {
	q.lastError = cause
	before := q.outcome
	switch {
	case errors.Is(cause, shard.ErrStopped): // the replica had stopped before
	case before.marked():
		q.outcome = markedLost
	default:
		q.outcome = unmarkedLost
	}
	if q.system && !q.kind.ChangesLease() && !q.kind.Compacts() || q.retriesLeft <= 0 {
		// Keys of the system keyspace have no versions in which to find an attempt.
		r.finish(q, shard.Result{}, cause)
		return false
	}
	q.retriesLeft--
	if !before.marked() {
		q.outcome = max(q.outcome, marked)
		shard.MarkRetry(q.command)
	}
	r.stats.retriesUnanswered.Add(1)
	return true
}

// leavesOpen reports whether an error leaves open if the attempt took effect, and a later attempt
// may find out. After an OutcomeLostError no attempt can. ErrStopped is included, although it
// proves that the attempt was not proposed: the replica's data is corrupt, so the router tries
// another replica, and limits the retries.
func leavesOpen(err error) bool {
	var internal *shard.InternalError
	return errors.Is(err, shard.ErrStopped) || errors.Is(err, shard.ErrUndetermined) || errors.As(err, &internal)
}

// writeError returns the error with which a write ends. Whatever answer the last attempt got, an
// earlier one whose answer is lost may have taken effect.
//
// The exception is a marked put that is refused for its lease. Only the state machine does that, after it has
// looked for earlier attempts. The unmarked attempt cannot follow it in the log.
func (r *Router) writeError(q *Request, err error) error {
	refused := q.outcome == unmarkedLost && q.kind == shard.KindPut && errors.Is(err, shard.ErrLeaseNotFound)
	if q.outcome.undetermined() && !refused && !errors.Is(err, shard.ErrUndetermined) {
		err = &undeterminedError{cause: err}
	}
	if errors.Is(err, shard.ErrUndetermined) {
		r.stats.undetermined.Add(1)
	}
	return err
}

// renewStart gives an unmarked write the newest revision that the session knows as its start
// revision. The write was made before the session knew any, or so long ago that the old one may
// soon be below the GC threshold, where no attempt could be found. None of its attempts so far
// took effect, so no version is missed.
func (r *Router) renewStart(q *Request) {
	newest := shard.Revision(r.newest.Load())
	if q.outcome.marked() || newest == 0 {
		return
	}
	var cmd shard.Command
	if err := shard.DecodeCommand(q.command, &cmd); err != nil {
		panic(fmt.Sprintf("the router's own command does not decode: %v", err))
	}
	cmd.StartRevision = newest
	q.command = shard.AppendCommand(make([]byte, 0, len(q.command)+commandOverhead), &cmd)
	if q.rangeCommand != nil {
		q.rangeCommand.StartRevision = newest
	}
	q.startRevision = newest
}
