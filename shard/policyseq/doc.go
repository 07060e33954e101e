// Package policyseq makes revocations independent of clocks. A node's copy of the users and roles is a lease, and a
// node whose clock has stood still takes an expired copy for a valid one. So nodes also tell each other the newest
// sequence number of the policy's record (catalog.PolicyRecord) that they have heard of.
//
// The record also has the revoked certificates. So every caller with a certificate is checked like a user, even while
// authentication is off.
//
// # Reads and watches
//
// A node hears of a change before it learns anything that has happened after it:
//
//   - Its replica of the meta shard raises the number when it applies or loads the record. So the meta shard's leader
//     has heard of every change that has returned.
//   - Nodes send a number that has risen ahead of their next frame, on connections for raft messages and on the client
//     streams that they serve to each other. So whoever gets a revision from the oracle has heard of those changes too.
//
// A node checks the caller before each response, and first waits until its copy has reached the number that it has
// heard.
//
// # Writes
//
// A write takes effect before its response is checked. So a request on behalf of a user names the sequence number under
// which the user was last checked, and the leader compares it with its own once it has the write's revision:
//
//	user's node, copy 5         shard's leader             oracle, has applied 6
//	put, checked under 5   ->   allocate              ->
//	                            hears 6               <-   6, revision
//	hears 6                <-   6, ErrOutdated
//	reads the record, checks the user under 6
//	put                    ->   …
//
// The second attempt names no number, because the user has been checked against every change that returned before the
// write began. So a write is refused at most once, however often the policy changes.
package policyseq
