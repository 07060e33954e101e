package router

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// Request is one operation with all its attempts: what the caller asked for, the current attempt,
// and what earlier attempts have taught. A shard.Request is one attempt in a frame.
//
// A caller with many requests may reuse their memory: Prepare, Submit, and, once the
// Completer was called, Result and Reset.
//
// A request belongs to the turn (turn.go), except for the part of its attempt that its
// node's lock guards.
type Request struct {
	router *Router

	// What the caller asked for, fixed by Prepare.
	kind     shard.Kind
	mayWrite bool // false for a batch of gets and for a restore (restore.go), whose kinds are those of writes
	// key is the full key that routes the request. For a range, it is the bound at which the
	// request begins.
	key []byte
	// rangeCommand is a scan, usage or delete-range with the caller's bounds; nil for other kinds.
	rangeCommand *shard.Command
	system       bool           // in the system keyspace, which the meta shard holds
	oneShard     bool           // see Options.OneShard
	writesOneKey bool           // key is all that the request may write
	stale        bool           // see shard.Command.Stale
	preferLeader bool           // see Options.PreferLeader
	revision     shard.Revision // of a get or a scan that the own node may serve; else 0
	onlyRoute    bool           // the request ends when it has a route; see Locate
	onlyNode     shard.NodeID   // see Options.Node
	user         string         // see shard.Request.User
	traceParent  string         // see shard.Request.TraceParent
	size         int            // bytes that count against Config.QueueBytesMax; 0: not counted
	cost         int            // in the window (window.go); 0: it is exempt
	deadline     timer          // set if the caller named a timeout
	completer    Completer
	restore      *restoreProgress // nil for requests that belong to no restore
	subscription *subscription    // of a watch; nil for other requests
	// internal is called within the turn, in place of a completer: the router's own request.
	internal func(shard.Result, error)

	place *place // nil if it is exempt from the window
	check callerCheck
	attempt
	history

	result shard.Result
	err    error
}

// history is what earlier attempts have taught about the next one.
type history struct {
	attempts         int             // put into frames so far
	immediateRetries int             // since the last backoff
	backoffs         int             // so far
	failovers        uint32          // Router.failovers at the last backoff
	newestTerm       uint64          // of the targets before a backoff
	readFaults       int             // how often a read was sent again after an error that says nothing of its effect
	lastError        error           // of the last attempt that failed or whose answer was lost
	unreached        *Route          // the last route, if none of its replicas could be reached; the cache may have dropped it
	avoid            shard.ReplicaID // refused the last attempt; 0: none
	anyReplica       bool            // may serve the next attempt; false after one refused
	askedDirectory   bool            // the directory was asked again since the last backoff
	retriesLeft      int             // how often a write may be sent again after an answer was lost
	extensionsLeft   int             // see extensionsMax
	outcome          outcome
	// startRevision of a user's write whose first attempt had no retry mark; else shard.MaxRevision.
	startRevision shard.Revision
}

// Completer handles the end of a request. Complete is called from a step and must not
// block.
type Completer interface{ Complete(q *Request) }

// callback is the Completer of Do.
type callback func(shard.Result, error)

func (f callback) Complete(q *Request) { f(q.result, q.err) }

// Result returns the outcome of a request whose Completer was called. The caller may keep
// the result's slices.
func (q *Request) Result() (shard.Result, error) { return q.result, q.err }

// Attempts returns how often a request whose Completer was called has been sent.
func (q *Request) Attempts() int { return q.attempts }

// keptBytes bounds the memory that a reused request keeps.
const keptBytes = 64 << 10

// Reset makes a request that is done ready for Prepare. It keeps the memory of the encoded
// command, up to a bound.
func (q *Request) Reset() {
	command := q.command
	if cap(command) > keptBytes {
		command = nil
	}
	*q = Request{}
	q.command = command
}

// isWrite reports whether an attempt may have an effect. A request that has none is sent again after
// a lost answer, without the retry mark and as often as necessary, and is never undetermined.
func (q *Request) isWrite() bool { return q.mayWrite }

// reverse reports whether the keys just below q's key route it, and not the key itself.
func (q *Request) reverse() bool { return q.rangeCommand != nil && q.rangeCommand.Reverse }

// routedInto reports whether a shard with the given span is the one that q goes to.
func (q *Request) routedInto(s shard.Span) bool {
	if q.reverse() {
		return bytes.Compare(s.Start, q.key) < 0 && bytes.Compare(q.key, s.End) <= 0
	}
	return s.Contains(q.key)
}

// expired implements timerOwner.
func (q *Request) expired(t *timer) {
	if t == &q.deadline {
		q.router.deadlinePassed(q)
		return
	}
	q.router.backoffEnded(q)
}
