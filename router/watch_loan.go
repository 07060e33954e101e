package router

import (
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A subscription gets one share of the buffer for each round trip. Equal shares would let a busy shard among thousands
// send one event at a time. So a watch whose shares would be small divides only half of its buffer, and lends the rest:
//
//   - A subscription that is behind for lack of credit doubles its share. All loans have the same limit, which leaves
//     room for one more borrower. A loan above the limit shrinks as its events are delivered.
//   - If a subscription gets less than it wants, the loans of quiet borrowers are recalled. A node cannot give credit
//     back, so such a borrower begins a new attempt, as after an election. It keeps its closed events.
//
// A new attempt fails below the compacted revision, and the frontier of a watch that was idle may be far below that.
// So a recall waits until the frontier has reached the subscription that is behind.
//
// Invariants: lentBytes is at most half of the buffer. A loan does not shrink below what is in use.
type lender struct {
	lentBytes  int            // the sum of all loans
	borrowers  int            // subscriptions with a loan
	recallFrom shard.Revision // a recall waits for this frontier; 0: none is due
	nextRecall time.Duration
}

const (
	// A watch lends if it has at least lendingSubscriptionsMin subscriptions, and equal shares would be below
	// ampleShareBytes. With fewer, the largest loan would hardly make up for the halved share.
	lendingSubscriptionsMin = 4
	ampleShareBytes         = 256 << 10
	// loanPatience is the time without a renewal after which a borrower is quiet, and the least between two recalls.
	loanPatience = time.Second
)

// lendableBytes returns how much of the buffer is set aside for loans. After merges more than that may be lent.
func (w *Watch) lendableBytes() int {
	if n := len(w.subscriptions); n < lendingSubscriptionsMin || w.options.BufferBytes/n >= ampleShareBytes {
		return 0
	}
	return w.options.BufferBytes / 2
}

// equalShare returns the share of a subscription without a loan.
func (w *Watch) equalShare() int {
	return (w.options.BufferBytes-max(w.lendableBytes(), w.lentBytes))/len(w.subscriptions) + 1
}

// fitLoan lets the loan grow or shrink before a renewal.
func (s *subscription) fitLoan() {
	w, wanted := s.watch, s.loanBytes
	if s.starved && s.isHeard() {
		overdraft := max(-s.credit, 0)
		wanted = min(wanted+s.share()+overdraft, shard.WatchCreditMax)
	}
	s.starved = false
	if wanted == 0 {
		return
	}
	lendable, lentToOthers, borrowers := w.lendableBytes(), w.lentBytes-s.loanBytes, w.borrowers
	if s.loanBytes == 0 {
		borrowers++
	}
	granted := min(wanted, lendable/(borrowers+1), lendable-lentToOthers)
	if granted < wanted && lentToOthers > 0 && s.bundle == nil && w.recallFrom == 0 && w.router.now >= w.nextRecall {
		w.recallFrom = s.closed
	}
	s.setLoan(max(granted, s.loanInUse()))
}

// loanInUse returns how much of the loan is taken by events and credit.
func (s *subscription) loanInUse() int {
	return min(s.loanBytes, max(s.usedBytes()-s.watch.equalShare(), 0))
}

func (s *subscription) setLoan(bytes int) {
	w := s.watch
	switch {
	case s.loanBytes == 0 && bytes > 0:
		w.borrowers++
		w.router.stats.watchLoans.Add(1)
	case s.loanBytes > 0 && bytes == 0:
		w.borrowers--
	}
	w.lentBytes += bytes - s.loanBytes
	s.loanBytes = bytes
}

// recallLoans recalls the loans of quiet borrowers, if that is due.
func (w *Watch) recallLoans() {
	if w.recallFrom == 0 || w.frontier < w.recallFrom {
		return
	}
	now := w.router.now
	w.recallFrom, w.nextRecall = 0, now+loanPatience
	for _, s := range w.subscriptions {
		if s.loanBytes > 0 && now >= s.renewedAt+loanPatience {
			s.recallLoan()
		}
	}
}

// recallLoan reduces the loan to what the subscription's events take. A loose subscription also keeps its credit: it
// may wait for a slow disk, and a new attempt would repeat the read.
func (s *subscription) recallLoan() {
	w := s.watch
	if s.bundle == nil || !s.isHeard() || s.credit <= w.equalShare() {
		s.setLoan(s.loanInUse())
		return
	}
	s.endAttempt()
	s.credit = 0
	s.setLoan(s.loanInUse())
	w.router.stats.watchRecalls.Add(1)
	w.router.dispatch(&s.request)
}
