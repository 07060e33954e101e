// Package machine is the deterministic state machine of a shard. It applies the operations of the
// shard's log: for each it returns a result, and adds writes to a storage batch.
//
//	m := machine.New(state, openView)
//	for each entry of the turn, for each operation in it:
//		result, err := m.Apply(batch, position, operation)
//	m.EndApply(batch, position)   // the replicated state goes into the same batch
//	commit batch
//	m.Published()                 // new views contain the writes
//
// The machine has no clock, network or randomness, and reads only the shard's own data.
// So every replica that applies the same log gets the same state, however entries are grouped
// into turns and however often it restarts. The machine never replies to clients, never decides
// which replica leads, and never looks at other shards.
//
// # Duties of the caller
//
//  1. Apply gets the entries in the order of the log, each once.
//  2. The writes of a turn, from the first Apply to EndApply, are committed together or
//     not at all. Only the rows of a restore may be stored earlier (restore.go).
//  3. Published is called when these writes are visible to new views. Until then the machine
//     reads them from the batch.
//  4. Garbage collection removes only versions of keys that cannot be read at any revision from
//     the GC threshold on. Some replicas remove them earlier than others. That makes no
//     difference, because the machine never reads at a revision below the threshold.
//
// # Refusals and errors
//
// A refusal is a Result with an error: a key outside the span, an epoch that is not
// current, a stale revision. Every replica makes the same refusal, and nothing changes. An
// error of Apply itself means bytes that no leader can have proposed, or a view that cannot be
// read. The replica stops.
//
// # What the leader adds
//
// Each version records its key's create revision and version number (shard.KeyMeta), which follow from
// the value before. The machine reads that value, unless the leader has done so. The leader also finds out
// which leases are alive. Both are in the Header, and so in the log: all replicas use the same facts.
// The Header also has the leader's active cluster version, by which all replicas apply the operation.
//
// # Walks and long batches
//
// A range may hold any number of deleted keys, and a key any number of versions. A read that passes them is a walk.
// Machine.Effort announces each operation that may take one, and each long batch. The caller then makes a dry run
// outside the group's turn, and the turn takes the outcomes from that (dry_run.go). So a turn reads only a few single
// keys for an operation. Without a dry run the outcome is the same, and only takes longer.
//
// # Ordered batches
//
// A batch may take several consecutive revisions, from the one in its Header on (ordered.go). A shard's last revision
// then rises to that of its own last write.
//
// # Appends
//
// An append is an operation on a range until the machine knows its revision, and a put from then on (append.go).
//
// # Restores
//
// A shard that was never written can be filled with rows that keep their revisions (restore.go). Only then do versions
// arrive in another order than that of their revisions, apart from those of transactions.
//
// # Large deletes
//
// A transaction with shard.KindDeleteAll leaves a sweep in each of its shards. The leader lists the keys, and each step writes
// their tombstones at the transaction's revision without reading them (sweep.go).
//
// # Merges
//
// A frozen shard refuses everything but the commands of merges, so its state is the same on all replicas until it thaws. The
// commit brings that state to the left shard (merge.go). The versions of the absorbed keys are in the store already.
//
// # Exactly once
//
// A client that loses the answer to an operation sends it again. The operation must take
// effect once, and each attempt must get the same answer.
//
// The simple case is a put. Every version of a key has the ID of the operation that wrote it in
// its header. An attempt carries the retry mark if an earlier one may have taken effect, or if
// other sessions may send the same operation. For a marked attempt the machine looks for the ID
// before it writes:
//
//	if the attempt is marked and a version of its keys has its ID, at revision w:
//		evaluate the operation on the state at w-1, just before the first attempt
//		return that result at w, write nothing
//	else:
//		evaluate the operation on the latest state, write at the new revision
//
// Only the log decides: the look-up finds every attempt before this one in the log, and attempts
// after this one will find it. Attempts without the mark skip the look-up. An attempt is proposed
// only when the one before can no longer enter the log after it (replica.Stream).
//
// The look-up must end somewhere. The operation carries its start revision: the newest revision
// that its session knew when it made the operation. Everything that the operation writes is above
// that.
//
// Garbage collection removes versions, and on some replicas earlier than on others. If the start
// revision is below the GC threshold, the look-up could miss a version that the operation wrote.
// So the attempt gets an OutcomeLostError: its outcome is undetermined for good. It gets the same
// error if a split may have separated the keys of a batch since an earlier attempt.
//
// An operation may change nothing: its compares did not hold, or its range had no key. Then
// there is no version to find, and a later attempt could make the swap after its caller
// learned that it was not made. So a marked attempt that changes nothing writes a marker where
// the look-up finds it: a version of the key that readers skip. An attempt without the mark needs
// no marker: if a later one follows, the caller never got its answer. Operations with an ID that
// the caller chose may be sent by several sessions at once. All their attempts are marked, and
// the first in the log decides.
//
// The look-up also compares what was written with what the operation would have written. If
// they differ, the ID was used for two operations, and the attempt is refused.
package machine
