package lessor

// While a cluster is restored, its keys name leases that do not exist yet, and no holder can reach it. So the lessor is
// suspended: it knows no lease, and refuses every command. The restore writes the records itself (Grant.Import). When it is
// over, the lessor reads them as a new leader does.
//
// Nobody tells the lessor of a restore: a message could be late, or lost with its sender. It looks at its replica of the meta
// shard when it has read its records, and before each command that finds it without leases.
//
// Invariant: a lessor that has refused a command with shard.ErrRestoring has no leases, and neither it nor a successor grants one
// until the restore is over. A lessor with leases is never suspended, so a restore that is refused does not disturb it.
//
// The lessor of a standby or of a fenced cluster is suspended too. Each such role begins its term anew. A role that
// serves must not: the new term could read the records before a write of the old one is applied.

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// restorePoll is the time between two looks of a suspended lessor whether the restore is over.
const restorePoll = 100 * time.Millisecond

// mayLoad reports whether the records, whose read began in a phase, are the leases of this term. Otherwise the term is suspended.
func (t *term) mayLoad(before catalog.RestorePhase) bool {
	phase := t.cfg.Restore()
	imported := phase == catalog.RestoreLoading || phase == catalog.RestoreEnding
	t.standby = t.standby || t.cfg.Standby()
	if (phase != before && phase == catalog.RestoreFinished) || imported || t.standby {
		t.suspend() // a restore that has just finished may have written records that the read has missed
	}
	return !t.suspended
}

func (t *term) mayResume() bool {
	return t.suspended && !t.cfg.Restore().Running() && !t.cfg.Standby()
}

// suspendIfRestoring suspends a term that has no leases, if a restore has begun.
func (t *term) suspendIfRestoring() {
	if !t.suspended && len(t.leases) == 0 && t.cfg.Restore().Running() {
		t.suspend()
	}
}

// suspend lasts until Lessor.currentTerm replaces the term, which every step may do.
func (t *term) suspend() {
	t.suspended = true
	t.after(restorePoll, t.suspend)
}

// Grant is a lease as it was granted: what a backup keeps of it.
type Grant struct {
	ID    shard.LeaseID
	TTL   time.Duration
	Owner string // "": none
	// Ending says that the lease is dead, and its keys are still to be deleted. Only a standby takes such leases over.
	Ending bool
}

// Import returns the command that writes the lease's record while the lessor is suspended. It changes no record that exists.
// The record says "renewed", so that the lease has its whole TTL whenever a leader first reads it.
func (g Grant) Import() (shard.Command, error) {
	request := shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{ID: g.ID, TTL: g.TTL, User: g.Owner}}
	if g.ID == clockID {
		return shard.Command{}, &shard.InvalidError{Field: "lease", Reason: "has no ID"}
	}
	if err := request.Check(); err != nil {
		return shard.Command{}, err
	}
	c := (&record{id: g.ID, ttl: max(g.TTL, shard.LeaseTTLMin), owner: g.Owner, renewed: true, ending: g.Ending}).put()
	c.Kind, c.ExpectAbsent = shard.KindCompareAndPut, true
	return *c, nil
}

// ScanGrants returns the command that reads a page of the records from the ID first to the ID last, which is at most
// shard.MaxLeaseID. Only nodes may send it.
func ScanGrants(first, last shard.LeaseID) shard.Command {
	return shard.Command{Kind: shard.KindScan, Start: recordKey(first), End: recordKey(last + 1)}
}

// DecodeGrants returns the leases in the result of ScanGrants that are not ending. next is the first ID of the next page, or 0.
func DecodeGrants(res shard.Result) (grants []Grant, next shard.LeaseID, err error) {
	grants, next, err = DecodeAllGrants(res)
	return slices.DeleteFunc(grants, func(g Grant) bool { return g.Ending }), next, err
}

// DecodeAllGrants is DecodeGrants with the leases that are ending.
func DecodeAllGrants(res shard.Result) (grants []Grant, next shard.LeaseID, err error) {
	page, next, err := decodePage(res)
	for _, r := range page {
		if r.id != clockID {
			grants = append(grants, Grant{ID: r.id, TTL: r.ttl, Owner: r.owner, Ending: r.ending})
		}
	}
	return grants, next, err
}
