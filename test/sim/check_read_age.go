package sim

import (
	"sort"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// staleAgeMax is the age of the writes that a stale read may miss (docs/guarantees.md), with the drift of clocks.
const staleAgeMax = 2200 * time.Millisecond

// ackedWrite is a put or a delete whose client has got its revision.
type ackedWrite struct {
	at       time.Duration
	through  string // the name of the client, or of the node whose router it uses
	key      []byte
	revision shard.Revision
}

// checkSerializable fails if a node would read a span at a revision below a write that any of its processes has
// acknowledged. It holds under all faults.
func (w *Workload) checkSerializable(n *Node, span shard.Span, revision shard.Revision) {
	for _, a := range w.acked {
		if a.revision > revision && a.through == n.env.name && span.Contains(a.key) {
			w.cluster.checker.Fail("a read is too old: %s has acknowledged %s at revision %d, and reads it at %d",
				n.Name, shard.FormatKey(a.key), a.revision, revision)
		}
	}
}

// checkStale fails if a stale read of a span misses an old write. Only a node that reaches the leaders promises that,
// so a scenario says from when on all do that clients can reach.
func (w *Workload) checkStale(began time.Duration, span shard.Span, revision shard.Revision) {
	if w.connectedSince == 0 || began < w.connectedSince {
		return
	}
	old := sort.Search(len(w.acked), func(i int) bool { return w.acked[i].at > began-staleAgeMax })
	for _, a := range w.acked[:old] {
		if a.revision > revision && span.Contains(a.key) {
			w.cluster.checker.Fail("a read is too old: at revision %d it misses the write of %s at %d, of %v before",
				revision, shard.FormatKey(a.key), a.revision, began-a.at)
		}
	}
}
