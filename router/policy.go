package router

// A node's router checks the user of a write before each attempt, and names the policy of that check in the request
// (package policyseq).

import (
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// policyBackoff is for a write that waits until its node has read the policy.
var policyBackoff = retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}

// callerCheck is what a request knows about the user on whose behalf it writes.
type callerCheck struct {
	caller   policyseq.Caller // nil: there is none, or no further check is needed
	sequence uint64           // that the next attempt names
	required uint64           // that the node had heard of when an attempt was refused as outdated; 0: none was
}

// callerOf returns the caller of a write, if this is a node's router. A cluster without users checks it too: the node
// may not have heard of the first change, which may have revoked a certificate.
func (r *Router) callerOf(q *Request, options *Options) policyseq.Caller {
	if options.OnBehalfOf == nil || !q.mayWrite || r.cfg.HeardPolicy == nil {
		return nil
	}
	caller, _ := options.OnBehalfOf.Value(policyseq.ContextKey{}).(policyseq.Caller)
	return caller
}

// dispatchForCaller routes a write if its user may still make it. Otherwise the write ends, or waits for the policy.
func (r *Router) dispatchForCaller(q *Request) {
	sequence, err := q.check.caller.Recheck()
	switch {
	case err != nil:
		r.finish(q, shard.Result{}, err)
	case policyseq.Outdated(sequence, q.check.required):
		r.backOff(q, policyBackoff)
	case q.check.required != 0:
		q.check = callerCheck{}
		r.route(q)
	default:
		q.check.sequence = sequence
		r.route(q)
	}
}

// policyHeard handles a frame in which a node tells the sequence number that it has heard of.
func (r *Router) policyHeard(conn *connection, frame []byte) {
	sequence, err := policyseq.DecodeFrame(frame)
	if err != nil {
		n := conn.node
		r.log.Error("cannot decode a frame from a node", "node", n.id, "address", n.address, "error", err)
		r.disconnect(conn, err)
		return
	}
	r.cfg.HeardPolicy.Raise(sequence)
}
