package raftgroup

import (
	"slices"
	"sync/atomic"
)

// A leader is settled while it has a lease (lease.go) and has applied its whole log. A read would then be confirmed on
// its next turn, from the state that is visible already. Group.IsSettled finds that out without the turn.
//
// A lease has two parts. The support of nodes ends with time, and any goroutine can check it. The promises, the term, the
// members and the log change only on the group's turn, and so does all that the group tells others about them.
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
	promises []memberPromise
}

// IsSettled reports whether, at a moment during the call, this replica led in a term, no other could be elected, and
// Machine.Published had covered every entry of its log. It may report false for a leader whose turn is running.
func (g *Group) IsSettled(term uint64) bool {
	l := g.settled.published.Load()
	if l == nil || l.term != term {
		return false
	}
	// An epoch of support that lasts now has lasted since its promise was made.
	return g.host.support.hasQuorumNow(l.promises)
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
