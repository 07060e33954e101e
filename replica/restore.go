package replica

import (
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// A restoring shard has a part of its data, at revisions above its last one (package machine). Nothing may be read from it.
//
// The simple case is a request that arrives while the leader knows that. admit refuses it with shard.ErrRestoring.
//
// What breaks: a request may be admitted just before the begin, and get on at any later time. One turn may apply the begin,
// rows and the end, so no other step ever sees the shard restoring. The begin and the end therefore count as changes of the
// descriptor, like the installation of a snapshot:
//
//   - A read checks Replica.restoring within the seqlock. Its view has no row or all of them.
//   - The feed ends before the first row. A subscription that resumes after the end is below the GC threshold.
//   - The index of counts is closed, and built anew after the end. It would miss every key whose version is not 1.
//   - A write is refused when it is applied. If it is applied after the end, the leader must not have read its key before
//     (previous.go).
//
// Rows leave recentKeys alone, and so the row cache. Neither has an entry of a shard that was never written.

// restoreBytesMax bounds the rows that wait on a node for their quorum. It is half of what the node's groups accept, so
// the meta shard's writes find room.
const restoreBytesMax = 32 << 20

// checkRestoring refuses a command that a restoring shard does not serve. It saves the command the way to where that is decided.
func (r *Replica) checkRestoring(c *shard.Command) error {
	if r.restoring.Load() && machine.WaitsForRestore(c.Kind) {
		return shard.ErrRestoring
	}
	return nil
}

// restoreChanged is called after the operation that has begun or ended a restore, before its batch is committed.
func (m stateMachine) restoreChanged() {
	m.beginDescriptorChange()
	m.counts.Close()
	if x := m.source.Load(); x != nil {
		x.end(shard.ErrRestoring)
	}
}
