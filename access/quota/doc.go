// Package quota decides which prefixes are full: those whose keys or bytes have reached a limit. It has no clock and sends nothing.
//
//	ledger.SetLimits(set)
//	segments := ledger.Segments()        // the meta shard's leader sends them to all nodes
//	ledger.Update(askedAt, tallies)      // with their answers
//	full, changed := ledger.Decide(full) // it records them in the meta shard
//
//	guard := quota.NewGuard(set, full)   // on every node
//	err := guard.Check(command)          // on a shard's leader, before it proposes a write
//	err = guard.CheckPut(key, …)         // after an error, for each put that turns out to be an update
//
// # Counts
//
// The borders of all prefixes divide their keys into segments. A piece is what one shard has of one segment; usually that is the whole
// shard. Each leader reports a [Tally] for each of its pieces: its last count, and what the shard has written since.
//
// In the simple case nothing was written since the counts, and their sum is the use of a prefix.
//
// What breaks: a write may create a key, replace a value or delete one, and the shard's counters do not tell which. So counts plus
// writes are only an upper bound. A prefix whose keys are overwritten all day would be full by it. An old count is no lower bound either,
// because its keys may be gone.
//
// The rule: the upper bound decides when to count, and only counts decide. A prefix is urgent while its upper bound reaches a
// quota. Leaders then count its changed pieces again and again. A count is current if the piece has not changed since, or if it began
// while the prefix was urgent.
//
//	the current counts reach a quota                                           full, even if some pieces are missing
//	no piece is missing, and the upper bound or all counts, current, are below  free
//	otherwise                                                                  as before
//
// Leaders also count pieces that have no count, as after a split, a merge, an election or a restart. They count other changed
// pieces at a low rate, for the use that people see (replica/internal/maintenance/quota_count.go).
//
// # Updates
//
// A full prefix refuses new keys. Updates go on, because some clients must update a key before they can delete it. They add no key,
// but may add bytes. So a prefix at its quota of bytes has a reserve (reserve.go). An update may grow a value by [GrowthMax] until
// the counts reach the end of the reserve, and after that only up to the next multiple of 128 bytes.
//
// # Quotas are soft
//
// Writes go on until the count has ended and the leaders have read the record. Two pieces are counted at different moments, so a key
// that moves between them may count twice or not at all until the next count.
//
// # Invariants
//
//   - No key is in two tallies of one sum. Of tallies that overlap, the one of the newer epoch and term counts.
//   - A ledger remembers nothing that must survive it. A new one changes the record only by its own counts.
//   - A prefix gets a new reserve only after counts of all its pieces were below its quota of bytes.
//   - A prefix is refused only while its recorded count reaches its present limit. Raising or removing a limit needs no count.
package quota
