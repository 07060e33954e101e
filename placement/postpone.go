package placement

import (
	"fmt"

	"github.com/kiloraft/kiloraft/placement/successor"
)

// A transfer is likely to fail while the syncs of its source or its target are slow (Node.SlowSyncs), and a failed one
// costs an election. So the rules that only optimize do not begin a transfer then, nor a relocation that needs one.
//
// Balancing and the home wait for at most successor.PostponeMax, because some disks are always slow. Gathering waits
// without a limit: it saves a message, which is nothing beside such a sync.

// postpones reports whether balancing and the home leave the leaders of a node alone, and give it none.
//
// Nothing is postponed before a new cluster's initial splits, which turn one misplaced leader into hundreds.
func (p *Plan) postpones(n *nodeStats) bool {
	return n.slowSyncs > 0 && n.slowSyncs < successor.PostponeMax && !p.initialSplitsDue
}

// postponesTransfer reports whether an optional transfer between two nodes waits.
func (p *Plan) postponesTransfer(source, target *nodeStats) bool {
	return p.postpones(source) || p.postpones(target)
}

// postponedText returns why postponesTransfer holds.
func (p *Plan) postponedText(source, target *nodeStats) string {
	n := target
	if p.postpones(source) {
		n = source
	}
	return fmt.Sprintf("postponed for up to %s, because disk syncs on node %d are slow",
		durationText(successor.PostponeMax-n.slowSyncs), n.id)
}
