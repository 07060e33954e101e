package revision

// A put with a lease must find the lease alive after its revision was allocated (package lessor). In the simple case that is
// a second round trip to the meta shard's leader, for each allocation on each node.
//
// But leases end rarely, and the oracle is on the lessor's node. So the oracle keeps the newest revision of the moment at
// which a lease last ended, and names it in its answers. A node that has found a lease alive at a later revision need not
// ask again (lessor.Client.KnownAlive).
//
// Invariant: if a lease ends after revision r was allocated, every answer that is taken after the end names r or more.
//
//   - The lessor calls NoteLeaseEnd before it treats the lease as dead.
//   - A new leader does not know what ended before its term. It names the stored bound, which no earlier revision is above.
//   - The named revision never falls, so it may be read after the answer was taken.

import "github.com/kiloraft/kiloraft/shard"

// unknownLeaseEnd stands for the last lease end in an answer that does not name it.
const unknownLeaseEnd = shard.MaxRevision

// NoteLeaseEnd records that a lease on keys ends now.
func (o *Oracle) NoteLeaseEnd() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.noteLeaseEndLocked()
}

func (o *Oracle) noteLeaseEndLocked() { o.leaseEnd.Store(max(o.leaseEnd.Load(), uint64(o.newest))) }

func (o *Oracle) lastLeaseEnd() shard.Revision { return shard.Revision(o.leaseEnd.Load()) }

// leaseEnds is what a client's last answer has said about the ends of leases.
type leaseEnds struct {
	last shard.Revision // the revision that the answer named
	asOf shard.Revision // the newest revision of the answer
}

// NoLeaseEnded reports whether this node knows that no lease on keys has ended after revision first was allocated and
// before revision last was.
func (c *Client) NoLeaseEnded(first, last shard.Revision) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leaseEnds.last < first && last <= c.leaseEnds.asOf
}
