package lessor

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// confirmationsMax bounds the confirmations in flight. Each takes a round trip, so a request should not wait for an
// earlier one.
const confirmationsMax = 16

// unconfirmedBatch is the requests that share a confirmation.
type unconfirmedBatch struct {
	requests  []*request
	forExpiry bool // leases that are overdue expire after the requests
}

// confirm confirms the leadership for all requests that wait now, and serves them. The replica leads in this term before
// and afterwards, so the confirmation is of this term.
func (t *term) confirm() {
	forExpiry := t.confirmation == confirmationWanted
	if !t.mayConfirm || len(t.confirming) == confirmationsMax || (len(t.unconfirmed) == 0 && !forExpiry) {
		return
	}
	b := &unconfirmedBatch{t.unconfirmed, forExpiry}
	t.unconfirmed, t.confirming = nil, append(t.confirming, b)
	if forExpiry {
		t.confirmation = confirmationAsked
	}
	t.cfg.Newest(func(newest shard.Revision, err error) { t.submit(func() { t.serveUpTo(b, newest, err) }) })
}

// serveUpTo takes the outcome of a batch's confirmation. It also counts for earlier batches, so requests begin in the
// order of their arrival.
func (t *term) serveUpTo(last *unconfirmedBatch, newest shard.Revision, err error) {
	for slices.Contains(t.confirming, last) {
		b := t.confirming[0]
		t.confirming = slices.Delete(t.confirming, 0, 1)
		for _, q := range b.requests {
			if err != nil {
				t.fail(q, err)
				continue
			}
			q.newest = newest
			t.serve(q)
		}
		if b.forExpiry {
			t.expireOverdue(err == nil)
		}
	}
	t.confirm()
}

// confirmVouched serves a request after a confirmation of its own, which needs no message if the sender and this node
// are a quorum. The voucher is of the moment when the request was sent, so it counts for no other one. The request may
// overtake earlier ones, which is why no grant or revoke comes this way.
func (t *term) confirmVouched(q *request, v shard.Voucher) {
	t.cfg.NewestVouched(v, func(newest shard.Revision, err error) {
		t.submit(func() {
			if err != nil {
				t.fail(q, err)
				return
			}
			q.newest = newest
			t.serve(q)
		})
	})
}
