package replica

// A read of the latest state waits for every part that may write what it returns. Beside a stream of transactions a scan
// would never end, because each try meets new parts.
//
// But only the parts of its first try can belong to transactions that were acknowledged before the read began. Once
// these have ended, the shard's last revision is not below any such write. If other parts block the read by then, it is
// served at that revision, and waits only for those that were prepared below it.
//
// Invariant: a read waits for at most two generations of parts, and asks no other shard.

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// waitForParts lets the read wait for the end of the parts that block it. Only a leader ends them soon.
func (rd *read) waitForParts() {
	r := rd.r
	if !r.leadership.Load().Leading {
		rd.fail(r.notLeader())
		return
	}
	if rd.command.Validation {
		rd.fail(shard.ErrConflict)
		return
	}
	if c := &rd.command; c.Revision == 0 && (c.Kind == shard.KindGet || c.Kind == shard.KindScan || c.Kind == shard.KindBatch) {
		rd.chooseRevision()
	}
	if taken := r.blocked.addRead(rd); !taken { // the parts or the leadership have ended in the meantime
		rd.retry()
	}
}

// chooseRevision notes the parts of the first try, and gives the read a revision once they have ended.
func (rd *read) chooseRevision() {
	if rd.firstParts == nil {
		rd.firstParts = rd.parts
		return
	}
	state, _ := rd.r.State()
	var left []*shard.Part
	for _, p := range *rd.firstParts {
		if current := state.Part(p.Attempt()); current != nil {
			left = append(left, current)
		}
	}
	if !rd.blockedBy(&left, func(*shard.Part, []byte) bool { return true }) {
		// Without its confirmation, the read is served only once this state's parts are visible to it; see publishParts.
		rd.command.Revision, rd.confirmed = state.LastRevision, false
	}
}

// hasChosenRevision reports whether the caller has asked for the latest state, and the command has a revision now.
func (rd *read) hasChosenRevision() bool { return rd.firstParts != nil && rd.command.Revision != 0 }

// blockedBy reports whether one of some parts may still write what the read returns. One that was prepared at
// the read's revision or later writes above it. isDeleted is that of shard.Part.BlocksByValue.
func (rd *read) blockedBy(parts *[]*shard.Part, isDeleted func(p *shard.Part, key []byte) bool) bool {
	if parts == nil {
		return false
	}
	c := &rd.command
	filter := c.KeyFilter()
	return slices.ContainsFunc(*parts, func(p *shard.Part) bool {
		if !p.MayBlock(&filter) || (c.Kind == shard.KindFindLeased && searchPasses(p, c.Leases)) {
			return false
		}
		return (c.Revision == 0 || p.Last < c.Revision) &&
			p.BlocksByValue(c, func(key []byte) bool { return isDeleted(p, key) })
	})
}

// blockedIn reports whether the parts that the read has noted block it, by the values that it would return. The newest value
// would not do: a step may have deleted it since, above the revision to read at. v is nil if the row is cached.
func (rd *read) blockedIn(v view) bool {
	at := rd.command.Revision
	switch {
	case at == 0 && rd.command.Kind == shard.KindGet:
		at = shard.MaxRevision
	case at == 0:
		at = rd.lastRevision
	}
	return rd.blockedBy(rd.parts, func(p *shard.Part, key []byte) bool {
		row, err := rd.cached.row, error(nil)
		if v != nil {
			row, _, err = v.Row(key, at)
		}
		// A row does not say when its key was attached, but that was not before its creation.
		if err == nil && !p.DeletesValue(row.Lease, row.CreateRevision) {
			return false
		}
		rd.holder = p.Attempt()
		return true
	})
}
