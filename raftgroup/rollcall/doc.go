// Package rollcall confirms, without a clock, that the leaders on a node have not been replaced.
//
// # The simple case
//
// A follower promises its leader to vote for nobody else while its node supports the leader's node in one epoch
// (raftgroup/lease.go). A leader lease infers from the clock that this epoch still lasts. The clock of a paused
// virtual machine stands still, so that inference can be wrong. A roll call asks instead, once for all groups:
//
//	node A                                          node B
//	a read arrives at one of A's leaders
//	"call 41; I know revision 900"            ->
//	                                          <-    "call 41, revision 900: I support you in epoch 7"
//	B's replica has promised in epoch 7,
//	so the leader serves the read
//
// An epoch that has ended never comes back. So B's replica had voted for no successor when the call was sent. If that
// holds for a quorum, the leader had no successor then. B answers on the transport's goroutine. No group wakes on
// either node, nothing waits for a disk, and a call does not extend the support.
//
// # An answer confirms later reads, too
//
// An answer names a revision that was allocated before the answer was made. A successor is elected later, and allocates
// the revisions of its writes later still. So the answer also confirms every read that needs no write above that
// revision, whenever the read arrives. The call that confirms the newest revision for a request of the etcd API thus
// confirms the read at that revision, and the progress of watches in all shards that the node leads.
//
// # Vouchers
//
// Two nodes are a quorum of three. So a node that asks another one for something can include the answer to a call that
// nobody has sent: a voucher. One that is part of a request confirms the leader for that request alone. One that is a
// message of its own names a revision, as an answer does (Caller.Vouch). Every call is such a voucher, too.
//
// # All ways to confirm a leader
//
// A request needs a moment after it began at which its leader had no successor. The first way that applies is taken.
// The cost is in round trips.
//
//	way              the moment, and its proof             used by                            cost  where
//	---------------  ------------------------------------  ---------------------------------  ----  -----------------
//	lease            now, by the leader's clock            polls, whose results are checked   0     Need.AcceptsLease
//	                                                       again or may be old; all that
//	                                                       kv.trust_clocks allows
//	named revision   after that revision was allocated,    reads at a revision, closing one,  0     Need.Revision
//	                 by any answer, call or voucher        the progress of watches
//	voucher          when the request was sent, if the     a node's request for revisions;    0     Arrival.Vouchers
//	                 two nodes are a quorum                a write that a node passes on;
//	                                                       a node's question for leases, and
//	                                                       its keep-alives
//	earlier call     after the write arrived, by a call    all other writes on the oracle's   0-1   Arrival.Call
//	                 that overlaps its other waits         node
//	roll call        now, by a new call                    all other requests                 1     Caller.Confirm
//	ReadIndex        now, by heartbeats that wake the      all requests for which a roll      1     raftgroup/read.go
//	                 group                                 call has failed
//
// Only the lease depends on a clock. A write that relies on an Arrival may get its revision from an oracle that has
// been deposed since, which replica/arrival.go makes safe.
//
// # Whom to call
//
// A leader needs only a quorum, so its node calls the nearest followers. It also calls the next nearest while one of
// these is late, which it is after lateAfter. A peer gets one call at a time unless it
// is late, so a busy node shares each call among many reads. A claim that a peer contradicts, or that stays
// unanswered, is left to raft's ReadIndex.
//
// # Invariants
//
//   - An answer is a statement about the past that stays true. It may be late, repeated or lost.
//   - A claim counts only calls of this process that were sent after the claim was made, and an arrival only those that
//     were sent after it.
//   - A node reads the revision that it names before it reads the epoch.
//   - The clock decides only when a call is sent, and when a claim is given up.
package rollcall
