package successor

import (
	"cmp"

	"github.com/kiloraft/kiloraft/shard"
)

// Rank has what speaks against a voter as the leader, the gravest first.
type Rank struct {
	Failed   bool  // a transfer to it has just failed
	Lagging  bool  // its leader does not hear it, or sends it a snapshot
	Draining bool  // its node is drained or being decommissioned, and may be switched off
	Slow     bool  // most other nodes find its node slow
	Away     bool  // its node is outside the leaders' home
	Indexing bool  // counts would wait for its node's index
	Load     int64 // of the leaders that its node has
	Node     shard.NodeID
}

// Better reports whether a leader is better off on r than on other.
func (r Rank) Better(other Rank) bool {
	return cmp.Or(r.compareFitness(other), compare(r.Away, other.Away), compare(r.Indexing, other.Indexing),
		cmp.Compare(r.Load, other.Load), cmp.Compare(r.Node, other.Node)) < 0
}

// Relieves reports whether r is so much better than a leader that the leader moves at once, whatever the load.
func (r Rank) Relieves(leader Rank) bool { return r.compareFitness(leader) < 0 }

func (r Rank) compareFitness(other Rank) int {
	return cmp.Or(compare(r.Failed, other.Failed), compare(r.Lagging, other.Lagging),
		compare(r.Draining, other.Draining), compare(r.Slow, other.Slow))
}

// compare orders false before true.
func compare(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
