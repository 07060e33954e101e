package meta

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// Home is the group of nodes on which placement keeps the leaders. The zero value is that of a cluster without a home.
type Home struct {
	Nodes  []shard.NodeID // in order; never modified
	Policy LeaderPolicy   // by which it was chosen
	Rank   int            // the index of its locality in Policy; for a site, the number of localities
}

// Equal reports whether two homes are the same.
func (h Home) Equal(other Home) bool {
	return h.Policy == other.Policy && h.Rank == other.Rank && slices.Equal(h.Nodes, other.Nodes)
}
