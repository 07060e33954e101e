package replica

// A user's write takes effect only if the user was checked against every change of the policy that returned before the
// write began (package policyseq). This node has heard of those changes once the oracle has answered it.
//
// If the user is on another node, that node gets policyseq.ErrOutdated. If the user has a stream here, the write waits
// here for the node's copy of the policy, because the client could not tell a later attempt that the wait is behind it.

import (
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// A write looks for the node's new copy of the policy policyWaitsMax times, which takes about 5 s.
var policyBackoff = retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}

const policyWaitsMax = 100

// checkedUnder says under which policy the caller of a request was checked. The zero value needs no check.
type checkedUnder struct {
	sequence uint64           // that a node has named
	caller   policyseq.Caller // of a user's stream, which is asked instead
}

func checkOf(q *shard.Request, st *Stream) checkedUnder {
	if st == nil {
		return checkedUnder{}
	}
	return checkedUnder{q.PolicySequence, st.recheck}
}

// isOutdated reports whether the caller has lost a right, or may have under a policy that the node has heard of.
func (c checkedUnder) isOutdated(heard uint64) bool {
	if c.caller == nil || heard == 0 {
		return policyseq.Outdated(c.sequence, heard)
	}
	sequence, err := c.caller.Recheck()
	return err != nil || policyseq.Outdated(sequence, heard)
}

// mustRefuseOnArrival reports whether a command is an outdated write that takes no revision. The meta shard's leader
// executes these. It has heard of all changes unless it is deposed, and then they fail anyway.
func (s *Store) mustRefuseOnArrival(q *shard.Request, c *shard.Command, st *Stream) bool {
	return (c.Kind.ChangesLease() || c.Kind.Compacts()) && checkOf(q, st).isOutdated(s.cfg.HeardPolicy.Sequence())
}

// refuseOnArrival asks the oracle before it refuses a node's request. ErrOutdated promises that no change is missing,
// and a deposed leader may have heard of only some.
func (s *Store) refuseOnArrival(id uint64, st *Stream, reply func(shard.Response)) {
	if st.recheck != nil {
		s.fail(id, shard.ErrDropped, reply) // the stream waits for the policy before it executes the next attempt
		return
	}
	s.cfg.Revisions.Confirm(func(err error) {
		if err == nil {
			err = policyseq.ErrOutdated
		}
		s.fail(id, err, reply)
	})
}

// recheckCaller gives up the revision of a write whose caller is outdated.
func (w *write) recheckCaller() {
	if w.checked.caller == nil {
		w.finish(shard.Response{Err: policyseq.ErrOutdated})
		return
	}
	w.header = machine.Header{}
	w.releaseRevision()
	w.awaitPolicy(w.r.store.cfg.HeardPolicy.Sequence(), 0)
}

// awaitPolicy lets the write take another revision once its caller has passed a check under a sequence number.
func (w *write) awaitPolicy(required uint64, waits int) {
	s := w.r.store
	s.cfg.Env.AfterFunc(policyBackoff.Pause(waits), s.timerQueue, func() {
		switch sequence, err := w.checked.caller.Recheck(); {
		case err != nil || waits == policyWaitsMax:
			w.finish(shard.Response{Err: shard.ErrDropped})
		case policyseq.Outdated(sequence, required):
			w.awaitPolicy(required, waits+1)
		default:
			w.checked = checkedUnder{}
			w.r.allocator.add(w)
		}
	})
}

// reportMetaWrite passes a compare-and-put that the meta shard has applied to Config.MetaWritten.
func (m stateMachine) reportMetaWrite(op []byte) {
	var header machine.Header
	var c shard.Command
	if machine.DecodeOperation(op, &header, &c) == nil && c.Kind == shard.KindCompareAndPut {
		m.store.cfg.MetaWritten(c.Key, c.Value)
	}
}
