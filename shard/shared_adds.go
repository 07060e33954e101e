package shard

import (
	"bytes"
	"slices"
	"strconv"
)

// Parts that only add to counters may hold them together, if their prepares have Transaction.SharesCounters. Package
// replica explains that (shared_counters.go).
//
// Invariant: no add of such a part overflows, whichever others are carried out before it. Each is prepared with a sum
// of at most 2^62, and a shard has fewer than 2^20 adds in parts, each of at most 2^41.
const (
	sharedDeltaMax = 1 << 41
	sharedSumMax   = 1 << 62
)

// MayShareCounters reports whether a share does nothing but add, and not too much.
func (s *Share) MayShareCounters() bool {
	return len(s.Compares)+len(s.Else) == 0 && !slices.ContainsFunc(s.Then, func(o BatchOp) bool {
		return o.Kind != KindAdd || o.Delta > sharedDeltaMax || o.Delta < -sharedDeltaMax
	})
}

// LeaveRoomToShare reports whether the results of some adds are sums that leave room for the adds of other parts.
func LeaveRoomToShare(sums []Result) bool {
	return FailedAdd(sums) < 0 && !slices.ContainsFunc(sums, func(r Result) bool {
		sum, err := strconv.ParseInt(string(r.Value), 10, 64)
		return err != nil || sum > sharedSumMax || sum < -sharedSumMax
	})
}

// SharesCountersWith reports whether a command is a prepare that the part does not block, although both may add to the
// same keys. They have one anchor, so one log orders their decisions, and these know each other by their first key.
func (p *Part) SharesCountersWith(c *Command) bool {
	own := p.Prepare.Transaction
	return c.Kind == KindPrepare && own.SharesCounters && c.Transaction.SharesCounters &&
		bytes.Equal(own.Anchor, c.Transaction.Anchor) && bytes.Equal(p.Prepare.RoutingKey(), c.RoutingKey())
}

// ResolveAmong is Resolve for a decision that may have to follow one of the other decisions of its shard.
func (d *Decision) ResolveAmong(key []byte, all []*Decision) *Command {
	c := d.Resolve(key)
	if !d.SharesCounters {
		return c
	}
	var newest Revision
	for _, other := range all {
		if other.SharesCounters && newest < other.Revision && other.Revision < d.Revision &&
			slices.ContainsFunc(other.Parts, func(k []byte) bool { return bytes.Equal(k, key) }) {
			newest, c.Transaction.After = other.Revision, other.Attempt
		}
	}
	return c
}
