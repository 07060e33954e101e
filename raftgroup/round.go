package raftgroup

import (
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/entrycompression"
)

// A round is one pass of a worker over up to 64 of its groups.
//
// The simple case is one group. raft wants entries, term and vote on disk before it
// acknowledges them, and hands out committed entries to apply:
//
//	for {
//		step(mailbox.take())            // messages, proposals, ticks
//		ready := Ready()
//		send(ready.Messages)
//		append(ready.Entries); sync()
//		send(ready.Responses)           // votes and acknowledgements
//		apply(ready.CommittedEntries)
//	}
//
// With thousands of groups this costs one sync for each of them, and each waits for the
// syncs of all others. So a round carries out each line for all its groups before the next
// line, with one batch per line. And it does not wait for the sync: the engine calls back when
// that is done, which may be several rounds later.
//
//	groups := worker.takeGroups()
//	for g in groups { g.turn() }        // step, take one Ready, send its messages
//	send a roll call                    // one for the reads of all groups
//	commit(appends); request sync       // entries, terms and votes of all groups
//	commit(applies)                     // committed entries of all groups; followers wait for more
//	                                    // of them (defer_apply.go)
//	for g in groups { g.finishTurn() }  // report leadership, confirmed reads, status
//	for g in groups { g.release() }     // back into the queue if there is more to do
//
//	when the sync is done: send responses
//
// What could break, and the rule that prevents it:
//
//   - A response leaves although an earlier write of its group, from a round that needed no
//     sync, is not durable. Each group knows whether it has such writes, and a response waits
//     for a sync that covers them (sync.go).
//   - A crash keeps an applied entry and loses it from the log. raft hands out an entry to apply
//     only in a later round than its append, and the WAL keeps a prefix. So neither of them has
//     to be durable for the other's sake (Group.stepWritten).
//   - A crash keeps data without the applied index, and the entry is applied again. Both are
//     in one batch (apply.go).
//   - A proposer or reader is answered from a state that is not visible yet. raft, the machine,
//     proposers and readers learn of entries after the apply batch is committed, in that order.
//   - A group goes on after a write has failed. The worker stops for good, and its groups stay
//     in the round.
//
// A leader's own appends need no rule: they are sent to followers before they are durable here,
// because raft counts the leader's own acknowledgement like any other, after its sync.
type round struct {
	worker *worker
	groups []*Group

	// All slices are reused by the worker's next round.

	appends *storage.Batch // nil until something is staged
	writers []*Group       // groups that have staged a term, a vote or entries
	waiters []syncWaiter   // responses that may have to wait for a sync
	applies []applyWork
	applied []appliedProposal

	compressor entrycompression.Compressor
}

func (r *round) run() {
	r.groups = r.worker.takeGroups(r.groups[:0])
	for _, g := range r.groups {
		g.turn(r)
		g.stageApply(r)
	}
	r.worker.host.rollCalls.Flush()
	if !r.commitAppends() || !r.applyAll() {
		// The engine has reported its failure (storage.Config.Fatal). No group is released.
		r.worker.stopped = true
		return
	}
	for _, g := range r.groups {
		g.finishTurn()
	}
	for _, g := range r.groups {
		g.release()
	}
	r.worker.host.stats.rounds.Add(1)
	r.worker.host.stats.groupsInRounds.Add(uint64(len(r.groups)))
	clear(r.groups)
}

// appendBatch returns the batch that collects log entries, terms and votes.
func (r *round) appendBatch() *storage.Batch {
	if r.appends == nil {
		r.appends = r.worker.host.engine.NewBatch()
	}
	return r.appends
}
