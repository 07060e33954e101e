package router

import (
	"errors"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// response is a node's response with the request that it belongs to.
type response struct {
	request *Request // nil: the response is for a bundle
	result  shard.Result
	err     error
}

// frameReceived handles a frame of responses, or a notice. It ignores responses to requests that
// are not outstanding any more, because their callers gave up.
func (r *Router) frameReceived(conn *connection, frame []byte) {
	n := conn.node
	if n.conn != conn {
		return
	}
	conn.receivedAt, conn.unanswered = r.now, false
	if shard.IsNotice(frame) {
		r.noticeReceived(conn, frame)
		return
	}
	if policyseq.IsFrame(frame) {
		r.policyHeard(conn, frame)
		return
	}
	responses, congested := r.responses[:0], false
	n.mu.Lock()
	newest, err := shard.DecodeResponses(frame, func(p shard.Response) {
		q := conn.outstanding[p.ID]
		if q == nil {
			if p.ID == 0 && p.Result.Count != 0 {
				responses = append(responses, response{result: p.Result})
			}
			congested = congested || (p.ID == 0 && errors.Is(p.Err, shard.ErrBusy))
			return
		}
		if q.subscription == nil || p.Err != nil {
			conn.forget(q)
			q.state, q.node = stateRouting, nil
		}
		if q.subscription != nil && errors.Is(p.Err, shard.ErrBusy) {
			// It may stand for events that found the node's queue full. The subscription lives on there.
			conn.controls = append(conn.controls, watchControl{id: p.ID, cancel: true})
		}
		n.roundTrip.add(r.now - q.queuedAt)
		p.Result.Interpret(q.kind)
		responses = append(responses, response{q, p.Result, p.Err})
	})
	n.mu.Unlock()
	if congested {
		n.congestedUntil = r.now + congestionMemory
		r.cfg.OnCongestion()
	}
	r.ObserveRevision(newest)
	r.flushLater(n)
	for i := range responses {
		switch p := &responses[i]; {
		case p.request == nil:
			conn.bundleAnswered(&p.result)
		case p.err == nil:
			r.succeeded(conn, p.request, p.result, len(frame))
		default:
			r.failed(p.request, p.err)
		}
	}
	r.responses = emptied(responses)
	if err != nil {
		r.log.Error("cannot decode a frame from a node", "node", n.id, "address", n.address, "error", err)
		r.disconnect(conn, err)
		return
	}
	if conn.leaving {
		r.closeIfAnswered(conn)
	}
	if conn.drainTimer.set {
		r.replaceIfDrained(conn)
	}
}

// succeeded ends a request with its result. A subscription goes on.
func (r *Router) succeeded(conn *connection, q *Request, res shard.Result, frameBytes int) {
	q.setResume(&res)
	detach(&res, frameBytes)
	if q.subscription != nil {
		q.subscription.received(conn, &res)
		return
	}
	if q.restore != nil && q.restore.advance(&res) {
		r.continueRestore(q)
		return
	}
	if r.cfg.OwnWrites != nil && q.mayWrite && !q.system {
		var key []byte
		if q.writesOneKey {
			key = q.key
		}
		r.cfg.OwnWrites.Add(q.command, key, res.Revision)
	}
	r.finish(q, res, nil)
}

// detach copies a result that is less than a quarter of its frame: a caller who keeps a value must
// not keep the responses of a hundred others in memory.
func detach(res *shard.Result, frameBytes int) {
	if res.Bytes()*4 < frameBytes {
		*res = res.Clone()
	}
}

// failed decides what the error of an attempt means for its request. The cases above readFaults
// prove that the attempt did not and will not take effect: the request is sent again as it is.
func (r *Router) failed(q *Request, err error) {
	var notLeader *shard.NotLeaderError
	var wrongShard *shard.WrongShardError
	var lost *shard.OutcomeLostError
	if !q.isWrite() && errors.Is(err, shard.ErrUndetermined) {
		err = shard.ErrUnavailable // a batch of gets: whether it was carried out does not matter
	}
	if q.subscription != nil {
		q.subscription.leave()
	}
	q.lastError = err
	limited, _ := errors.AsType[*shard.RateLimitError](err)
	switch {
	case q.onlyNode != 0:
		r.finish(q, shard.Result{}, err)
	case limited != nil:
		r.stats.retriesBusy.Add(1)
		r.waitForRate(q, limited)
	case errors.As(err, &notLeader):
		r.stats.retriesNotLeader.Add(1)
		r.notLeader(q, notLeader)
	case errors.As(err, &wrongShard):
		r.stats.retriesWrongShard.Add(1)
		r.wrongShard(q, wrongShard)
	case errors.Is(err, shard.ErrBusy), errors.Is(err, shard.ErrRestoring) && (!r.cfg.RestoringIsFinal || q.subscription != nil):
		r.stats.retriesBusy.Add(1)
		r.backOff(q, busyBackoff)
	case errors.Is(err, shard.ErrNoRevision):
		// Nothing is wrong with the shard or its leader: the same one is asked again.
		r.stats.retriesNoRevision.Add(1)
		r.backOff(q, revisionBackoff)
	case errors.Is(err, shard.ErrDropped):
		r.stats.retriesDropped.Add(1)
		r.sendAgain(q)
	case errors.Is(err, policyseq.ErrOutdated):
		r.stats.retriesDropped.Add(1)
		q.lastError = shard.ErrUnavailable // if the request ends here, its node could not read the policy
		q.check.required = r.cfg.HeardPolicy.Sequence()
		r.sendAgain(q)
	case errors.Is(err, shard.ErrUnavailable):
		r.stats.retriesUnavailable.Add(1)
		r.tryElsewhere(q)
	case !q.isWrite() && leavesOpen(err) && q.readFaults < readFaultsMax:
		r.stats.retriesFaults.Add(1)
		q.readFaults++
		r.tryElsewhere(q)
	case errors.As(err, &lost):
		r.finish(q, shard.Result{}, err) // no attempt can find out more
	case q.isWrite() && errors.Is(err, shard.ErrUndetermined):
		// This error is from the replica that led when the attempt was made. It is asked again,
		// and names the new leader if it does not lead any more.
		if r.answerLost(q, err) {
			r.backOff(q, routeBackoff)
		}
	case q.isWrite() && leavesOpen(err):
		if r.answerLost(q, err) {
			r.tryElsewhere(q)
		}
	case errors.Is(err, shard.ErrMalformed):
		r.finish(q, shard.Result{}, explainMalformed(q.command, err))
	default:
		r.finish(q, shard.Result{}, err)
	}
}

// explainMalformed returns the error for an encoded command that a node could not decode. If the command is newer than
// the oldest binary that a cluster may have, the node has such a binary.
func explainMalformed(command []byte, err error) error {
	var c shard.Command
	if shard.DecodeCommand(command, &c) != nil || c.ClusterVersion() <= clusterversion.Oldest {
		return err
	}
	return c.VersionRefusal(c.ClusterVersion(), "a node has an older binary")
}

// readFaultsMax bounds the retries of a read after errors for which leavesOpen is true.
const readFaultsMax = 4

// successorBackoffs is how often a leader that knows no successor is asked again. After a transfer it knows one within
// milliseconds. Another replica may be on a dead node, and finding that out takes seconds.
const successorBackoffs = 4

// notLeader follows a hint at once if it leads somewhere new. Otherwise it tries again after a backoff.
func (r *Router) notLeader(q *Request, e *shard.NotLeaderError) {
	q.anyReplica = false // a replica lags; the leader does not
	hint := Leader{Replica: e.Leader.Replica, Node: e.Leader.Node}
	route, known := r.routes.Shard(q.target.Shard)
	if known && hint.Node == 0 && route.Leader.Replica == q.target.Replica && q.backoffs < successorBackoffs {
		r.backOff(q, routeBackoff)
		return
	}
	if known && hint.Node != 0 && hint.Replica == 0 {
		m, _ := route.Descriptor.ReplicaOn(hint.Node)
		hint.Replica = m.ID
	}
	if hint.Node == 0 || hint.Replica == 0 {
		r.tryElsewhere(q)
		return
	}
	r.learnAddress(hint.Node, e.Leader.Address)
	if hint.Replica != q.target.Replica {
		// The replica itself names another leader: whatever the cache said was wrong.
		r.routes.LeaderFailed(q.target.Shard, q.target.Replica, q.target.Term)
	}
	r.setLeader(q.target.Shard, hint, e.Leader.Term)
	if route, ok := r.routeOf(q); ok && r.hasOtherLeader(route, q) {
		r.sendAgain(q)
		return
	}
	r.backOff(q, routeBackoff)
}

// hasOtherLeader reports whether a route names a leader that answers, and that is not the
// target of q's last attempt.
func (r *Router) hasOtherLeader(route *Route, q *Request) bool {
	t := route.Target()
	if !q.kind.IsWrite() && !q.kind.ChangesLease() {
		t.Term = q.target.Term // servers compare the term of writes only
	}
	return route.Leader.Node != 0 && t != q.target && r.usableNode(route.Leader.Node) != nil
}

// wrongShard learns from the descriptors that the server sent. If they do not lead anywhere
// else, the route itself may be wrong, and the directory is asked.
func (r *Router) wrongShard(q *Request, e *shard.WrongShardError) {
	r.insertAll(e)
	route, ok := r.routeOf(q)
	if ok && (route.Descriptor.ID != q.target.Shard || route.Descriptor.Epoch.Version != q.target.EpochVersion) {
		r.sendAgain(q)
		return
	}
	if q.detour || q.askedDirectory {
		r.backOff(q, routeBackoff)
		return
	}
	if q.system {
		// Only the nodes know where the meta shard is.
		r.refresh()
		r.tryElsewhere(q)
		return
	}
	q.avoid, q.askedDirectory = q.target.Replica, true
	r.routes.Remove(q.target.Shard, q.target.EpochVersion)
	r.sendAgain(q)
}

// tryElsewhere sends a request to another replica after a backoff.
func (r *Router) tryElsewhere(q *Request) {
	r.routes.LeaderFailed(q.target.Shard, q.target.Replica, q.target.Term)
	q.avoid = q.target.Replica
	r.backOff(q, routeBackoff)
}
