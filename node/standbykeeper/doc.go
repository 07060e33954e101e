// Package standbykeeper is the nodes' part of a standby: it changes the standby's record in the meta shard, and makes the shards
// and the oracle agree with it. Package standby is the process that reads the source.
//
//	empty ─► copying ─► following ◄─► draining ◄─► drained ─► serving ◄─► fenced ─► following
//	                        └────────── accept a loss ───────────┘
//
// # Following
//
// The source's writes arrive as pieces of rows, which keep their revisions. A shard cannot take a row back, so a piece is
// first stored in the meta shard, except for pinned rows, which wait in their locality (deposit.go). It is sealed when
// it ends with a whole revision. Then:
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
//   - From cluster version 16 on, a row of a pinned prefix is stored only by shards of that prefix.
//   - A fence names an attempt of one standby. A lift removes no fence of a later attempt.
//
// The code is sequential, and waits only in Cluster. So a simulation can drive it on a coroutine.
//
// # Formats
//
// A role is encoded as a one-byte mode, followed by a number and a floor as uvarints (package role). A cluster
// that has never been a standby or been fenced stores no role.
//
//   - Commands 60 to 63, in order, set a shard's role, set the oracle's role, replay rows, and write system keys on
//     condition that one key is unchanged.
//   - If an allocation has the InAnyRole flag, a standby also responds to it, with its position.
//   - If a scan has the PartialCopy flag, a standby serves it even while the first copy is incomplete.
//   - Format 3 of a replica's state consists of the role, followed by a state in format 1 or 2.
//   - In the meta shard's "rev/record", the role follows the two revisions.
//   - The meta shard's "set/~standby" stores the Record message of standbypb/standby.proto. Version 10 adds the
//     source's continuity, the reason for a stop, the ID of the last request, and the progress of the first copy.
//     Version 11 adds the revision of the source's users, and version 16 the pins that were copied from the source.
//   - The meta shard stores each piece under "standby/" followed by its 8-byte number. Rows are encoded as in a
//     restore, and a row with version 0 is a delete. From version 16 on, a piece with deposits begins with the byte 0,
//     their revision and their number as uvarints, and their keys, each after its length. Its other rows follow.
//   - From version 16 on, command 62 writes or reads a deposit if its Expect is not empty. That has the byte 0 to write
//     or 1 to read, and the revision as a uvarint. A deposit is a version with the flags 35, followed by rows.
package standbykeeper
