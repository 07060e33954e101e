package replica

import (
	"github.com/kiloraft/kiloraft/shard"
)

// Lessor keeps the leases on keys, on the node whose replica leads the meta shard; lessor.Lessor is one.
type Lessor interface {
	// Serve carries out a command about leases in the given term of the meta shard, or never. Commands begin in the
	// order of the calls. done is called once, from another step, unless Serve returns an error. The command's
	// slices are kept until then. The voucher is that of the command's request, and may be zero.
	Serve(term uint64, c shard.Command, v shard.Voucher, done func(shard.LeaseResult, error)) error
}

// serveLeases passes a command on to the lessor. A grant or revoke on a superseded stream is refused, as a write is:
// it must not follow a later attempt of its operation. A client's command gets the user of its stream, whose rights the
// lessor checks.
func (s *Store) serveLeases(r *Replica, q *shard.Request, c *shard.Command, st *Stream, reply func(shard.Response)) {
	id, term := q.ID, r.leadership.Load().Term
	if c.Kind.ChangesLease() {
		term = q.Target.Term
	}
	rights, kind := st.rights(), c.Kind
	if user := rights.User(); user != "" {
		c.Leases.User = user
	}
	done := func(res shard.LeaseResult, err error) {
		if denied, ok := err.(*shard.DeniedError); ok && rights.User() != "" {
			st.caller.Refused(kind, denied)
		}
		s.replyLeases(id, &res, r.withAddress(err), reply)
	}
	var voucher shard.Voucher
	if st != nil && st.trusted {
		voucher = shard.Voucher{Node: q.VoucherNode, Epoch: q.VoucherEpoch}
	}
	var err error
	if st == nil {
		err = s.cfg.Lessor.Serve(term, *c, voucher, done)
	} else {
		st.mu.Lock()
		if err = shard.ErrDropped; !st.closed {
			err = s.cfg.Lessor.Serve(term, *c, voucher, done)
		}
		st.mu.Unlock()
	}
	if err != nil {
		s.fail(id, err, reply)
	}
}

func (s *Store) replyLeases(id uint64, res *shard.LeaseResult, err error, reply func(shard.Response)) {
	if err != nil {
		s.fail(id, err, reply)
		return
	}
	result := shard.Result{Value: shard.AppendLeaseResult(nil, res), Revision: res.Revision, Found: res.RevisionLost,
		ReadAt: res.Newest}
	reply(shard.Response{ID: id, Result: result})
}
