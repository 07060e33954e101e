package raftgroup

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/storage"
)

// Most operations read a few keys, so a worker applies them in microseconds. One that walks a range may have to pass
// millions of deleted keys. Its leader cannot bound that: each replica collects garbage for itself, and remembers other
// runs of deleted keys. Nor can a replica give up, because all must reach the same result. A long batch
// reads single keys, but tens of thousands of them. So such slow operations are executed beforehand, in a dry run:
//
//	worker                                     pool
//	apply up to a slow entry
//	let the others wait, start a dry run  ->   apply them to a copy of the machine, and to a batch
//	step raft, and run other groups            that is thrown away; keep the outcomes of the slow operations
//	apply them with these outcomes        <-
//
// The group takes its turns meanwhile. It appends, acknowledges, votes and sends heartbeats, so its shard keeps its
// leader, and a slow follower delays no commit.
//
// Invariants:
//   - A worker applies an entry with a slow operation only after a dry run of that entry.
//   - A group applies no entry during its dry run. So the dry run reads the state that the next turn begins with,
//     unless a snapshot is installed. The machine refuses the results then.

// DryRun applies operations to a copy of a Machine. It changes neither the machine nor the store.
type DryRun interface {
	// Apply is like Machine.Apply, but is called outside the group's turn and may take long. b is never committed.
	// If it returns false, the dry run ends with the present entry.
	Apply(b *storage.Batch, at Position, op []byte) (more bool)
	// Close follows the last Apply, on the same step.
	Close()
	// Adopt passes the results to the machine, for the next turn that applies entries. It is called on the group's
	// turn, after Close. It returns false if the machine no longer has the state that was copied.
	Adopt() bool
}

// Effort classifies an operation by the time that it takes to apply.
type Effort uint8

// The efforts, in ascending order.
const (
	Quick   Effort = iota // it reads a few single keys
	Long                  // it reads many single keys, but a bounded number
	Walking               // it reads a range or the history of a key, which may take any time
)

// dryRunsPerWorker sizes the pool for walks. A few long dry runs leave room for the short ones of other groups.
//
// Long entries have a pool of their own, with one goroutine for each worker. A transaction brings such entries to many
// groups at once. In the larger pool they would take all cores, and would return to their worker in one round.
const dryRunsPerWorker = 4

// errNeedsDryRun ends the entries of a turn before one of which nothing is applied yet.
var errNeedsDryRun = errors.New("the entry needs a dry run")

// effort returns the largest Effort of an entry's operations, or Quick if a dry run has covered the entry.
func (g *Group) effort(index uint64, ops entryReader) (largest Effort) {
	if index <= g.committed.dryRunUpTo {
		return Quick
	}
	for ops.more() && largest < Walking {
		op, err := ops.next()
		if err != nil {
			return Quick // applyEntry reports it
		}
		largest = max(largest, g.machine.Effort(op))
	}
	return largest
}

// postpone takes the entries from the i-th on out of the work.
func (w *applyWork) postpone(i int) {
	w.postponed = w.entries[i:]
	w.entries = w.entries[:i]
}

// startDryRun lets the postponed entries wait until their dry run has ended. All entries before them are published.
func (g *Group) startDryRun(w *applyWork) {
	entries := w.postponed
	g.addCommitted(entries)
	g.committed.inDryRun = true
	run, h := g.machine.NewDryRun(), g.host
	queue := h.dryRunQueue
	if w.effort == Long {
		queue, entries = h.longRunQueue, entries[:1] // a later entry may walk
	}
	queue.Submit(func() {
		h.dryRunning.RLock()
		defer h.dryRunning.RUnlock()
		if h.closed.Load() {
			return
		}
		upTo := h.executeDryRun(run, entries)
		g.RunOnTurn(func() { g.finishDryRun(run, upTo) }, func(error) {})
	})
}

// executeDryRun returns the index of the last entry that it has covered, which is at least the first. It leaves errors
// to the turn, which meets them again.
func (h *Host) executeDryRun(run DryRun, entries []*raftpb.Entry) (upTo uint64) {
	b := h.engine.NewBatch()
	defer b.Close()
	defer run.Close()
	more := true
	for i := 0; i < len(entries) && more && entries[i].GetType() == raftpb.EntryNormal; i++ {
		e := entries[i]
		upTo = e.GetIndex()
		_ = walkEntry(e, func(_ uint64, op []byte) error {
			if h.closed.Load() || !run.Apply(b, Position{Index: e.GetIndex(), Term: e.GetTerm()}, op) {
				more = false
			}
			return nil
		}, nil)
	}
	return upTo
}

func (g *Group) finishDryRun(run DryRun, upTo uint64) {
	g.committed.inDryRun = false
	adopted := run.Adopt()
	if adopted {
		g.committed.dryRunUpTo = upTo
	}
	g.stopWaiting()
}
