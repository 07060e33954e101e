// Package localvalues lets a node's watches read their values from the node's own replicas.
//
// A watch subscribes at the leaders of its shards (package replica/internal/feed). Only they know at once that an event is
// committed, and up to which revision their shard is complete. But most of an event's bytes are its value and its
// previous value, which a node with a replica of the shard has already received through the log. So the leader omits
// them, and the watching node puts them back before its router sees the response:
//
//	leader                                      watching node
//	log entry with the value               -->  replica
//	events without values (Omit)           -->  Filler: 1. waits until the replica has applied the leader's position
//	  the position in the log, a checksum               2. reads the values, and compares the checksum
//	                                                    3. hands the whole response to the router
//
// Order, progress, compaction, permissions and flow control are therefore those of any other subscription.
//
// # Falling back to the leader
//
// The replica may be missing, lag behind, or have other data. The Filler then replaces the response with shard.ErrBusy,
// which the router treats like a response that the leader could not queue: it subscribes again after the last revision
// that it has, and ignores the rest of the old subscription. The new one gets its values from the leader,
// which has kept the history for that (Hold).
//
// A replica that lags delays the whole stream, and the cause is usually the node's disk. So the node then stops
// using all of its replicas for some time, which doubles with each relapse:
//
//	         a response has waited for waitMax, a value differs, or the disk is slow
//	active  ------------------------------------------------------------------------>  suspended
//	        <------------------------------------------------------------------------
//	                               5 seconds to 5 minutes
//
// Afterward, a subscription asks its leader to omit values again when it receives a large one and its replica has
// caught up. That takes a control message and no new subscription, so an idle watch costs nothing.
//
// # Invariants
//
//   - The router gets a stream's responses in the order in which they arrived.
//   - It gets each one either with the values that the leader has omitted, or as an error.
//   - No response waits for longer than waitMax.
package localvalues
