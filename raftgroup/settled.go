package raftgroup

import (
	"slices"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// A leader is settled while it has no successor and has applied its whole log. A read would then be served from the
// state that is visible already. Group.ConfirmSettled finds that out without a turn.
//
// Any goroutine can find out whether the support of nodes lasts. The promises, the term, the members and the log change
// only on the group's turn, and so does all that the group tells others about them.
//
// Invariant: the promises are published from the end of one turn to the beginning of the next. So they are withdrawn
// before the group proposes a split, orders a transfer, steps down or votes. Status is too stale for this: it is
// published after the turn's messages have left.
type settledState struct {
	published atomic.Pointer[settledLeader] // nil during a turn
	last      *settledLeader                // is published again while it is equal; used on the turn only
}

// settledLeader never changes.
type settledLeader struct {
	term     uint64
	promises []rollcall.Promise
}

// IsSettled reports whether, at a moment during the call, this replica led in a term, no other could be elected, and
// Machine.Published had covered every entry of its log. It may report false for a leader whose turn is running. It
// relies on the lease, and so on the clock.
func (g *Group) IsSettled(term uint64) bool {
	l := g.settled.published.Load()
	if l == nil || l.term != term {
		return false
	}
	// An epoch of support that lasts now has lasted since its promise was made.
	return g.host.support.hasQuorumNow(l.promises)
}

// ConfirmSettled is IsSettled for a caller that needs no write above an allocated revision, and relies on the clock
// only if the node does. done gets a revision above which any successor writes. That is at least the given one, and
// shard.MaxRevision stands for all that were allocated before the call. done gets 0 if the leader is not settled. It is
// called once, from any goroutine, perhaps before ConfirmSettled returns.
func (g *Group) ConfirmSettled(term uint64, revision shard.Revision, done func(upTo shard.Revision)) {
	l, calls := g.settled.published.Load(), g.host.rollCalls
	if l == nil || l.term != term {
		done(0)
		return
	}
	if calls.Trust() == rollcall.Always {
		done(upToNow(g.IsSettled(term)))
		return
	}
	if known := calls.ConfirmedRevision(l.promises); known >= revision {
		done(known)
		return
	}
	answered := func(confirmed bool) {
		if confirmed {
			done(max(revision, calls.ConfirmedRevision(l.promises)))
		} else {
			done(0)
		}
	}
	if calls.Confirm(l.promises, revision, answered) {
		answered(true)
	}
	calls.Flush()
}

func upToNow(settled bool) shard.Revision {
	if settled {
		return shard.MaxRevision
	}
	return 0
}

// unsettle is called before a turn changes anything.
func (g *Group) unsettle() { g.settled.published.Store(nil) }

// settle is called at the end of a turn.
func (g *Group) settle() {
	if !g.leadership.Leading || g.stopped != nil {
		return
	}
	if last, _ := g.log.LastIndex(); last != g.applied.Index {
		return
	}
	if g.scratch = g.appendPromises(g.scratch[:0]); len(g.scratch) == 0 {
		return
	}
	s := &g.settled
	if s.last == nil || s.last.term != g.leadership.Term || !slices.Equal(s.last.promises, g.scratch) {
		s.last = &settledLeader{term: g.leadership.Term, promises: slices.Clone(g.scratch)}
	}
	s.published.Store(s.last)
}
