// Package keeper is the nodes' part of a standby: it changes the standby's record in the meta shard, and makes the shards
// and the oracle agree with it. Package standby is the process that reads the source.
//
//	empty ─► copying ─► following ◄─► draining ◄─► drained ─► serving ◄─► fenced ─► following
//	                        └────────── accept a loss ───────────┘
//
// # Following
//
// The source's writes arrive as pieces of rows, which keep their revisions. A shard cannot take a row back, so a piece is
// first stored in the meta shard. It is sealed when it ends with a whole revision. Then:
//
//	1  replay the sealed pieces in the shards, one after the other. No read sees these rows yet
//	2  tell the oracle the new position. That is the newest revision of a standby
//	3  raise the last revision of the shards that a piece has touched, and drop it
//
// The first copy, and the difference after the source has compacted the position, are pieces too. They lack events, so
// their end raises the role's floor. Only the first copy is replayed before it is whole. The record has its
// progress until the next attachment.
//
// # Invariants
//
//   - A change is recorded before a shard or the oracle hears of it, and each write compares the whole record.
//   - A request that is repeated before any other takes effect once, and succeeds again.
//   - Any number of nodes may settle a record, and stop anywhere. Shards skip rows that they have and roles that are over.
//   - A standby serves only after all sealed pieces are replayed. No other piece ever reaches a shard.
//   - A fence names an attempt of one standby. A lift removes no fence of a later attempt.
//
// The code is sequential, and waits only in Cluster. So a simulation can drive it on a coroutine.
package keeper
