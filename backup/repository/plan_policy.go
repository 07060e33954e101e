package repository

// A change of users or roles takes no revision, but lies between two. The cluster notes the newest revision and the
// time with it (auth.Change). The backup reads the policy each second, with the changes since its last read, and names
// the file by the next timestamp. A restore takes the first file after its point, and undoes the later changes.
//
// Changes are missing if the cluster was below version 16, or had discarded them before the backup came back. Then the
// policy of a moment is known only to lie between two reads:
//
//	read A, stamp 10      read B, stamp 14      read C, stamp 20
//	                 revision 12 is written
//
// Revision 12 was written after read A and before stamp 14, which may be after read B. Only read C is certainly later.
// Usually A, B and C are the same, and only A has a file. Otherwise the user has to choose (policy_gap.go).

import (
	"context"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// PolicyAt returns the users and roles of the plan's point, and a note for the user or "". byRevision says that the
// user has named the revision. That means the moment of its write, and not the last at which it was the newest. side
// counts only if the backup lacks the changes around the point.
//
// It fails with ErrUncertainUsers, ErrDamaged, ErrNewerFormat or an error of the location.
func (p *Plan) PolicyAt(ctx context.Context, byRevision bool, side Side) (_ Policy, note string, _ error) {
	if p.Policy.Skipped {
		return p.Policy, "", nil
	}
	source := p
	if c := p.firstChain; byRevision && c != nil && p.Revision > 1 && c.mayHave(Goal{Revision: p.Revision - 1}) {
		source = p.inChain(c) // it has seen the write
	}
	found, err := source.findPolicies(ctx, byRevision)
	if err != nil {
		return Policy{}, "", err
	}
	if len(found.candidates) == 0 { // the backup left the users out at that time
		return Policy{Policy: p.Policy.Policy}, "", nil
	}
	policy, note, err := choosePolicy(found.candidates, side, p.Revision)
	switch {
	case err != nil:
		return Policy{}, "", err
	case byRevision && (note == "" || side == NoSide):
		return p.compareWithinRevision(ctx, policy, note)
	case note == "" && found.omitsChange:
		note = fmt.Sprintf("users or roles changed just after revision %d, which is the last one that is restored; "+
			"those changes are not restored either", p.Revision)
	}
	return Policy{Policy: *policy}, note, nil
}

// inChain returns as much of a plan for the same revision in another chain as findPolicies needs.
func (p *Plan) inChain(c *Chain) *Plan {
	files := c.stateAt(p.Revision, lastInstant)
	return &Plan{Chain: c.ID, Revision: p.Revision, chain: c, stateFiles: files, stateTime: lastInstant}
}

// compareWithinRevision handles a revision at which the cluster has had several policies. The one of its write is
// restored, unless that would serve keys without authentication which had it at the same revision.
func (p *Plan) compareWithinRevision(ctx context.Context, written *auth.Policy, note string) (Policy, string, error) {
	found, err := p.findPolicies(ctx, false)
	if err != nil {
		return Policy{}, "", err
	}
	last := &p.Policy.Policy
	if len(found.candidates) == 1 {
		last = found.candidates[0]
	}
	protected := last
	if c := p.firstChain; !written.Enabled && !last.Enabled && c != nil && c != p.chain {
		if found, err = p.inChain(c).findPolicies(ctx, true); err != nil {
			return Policy{}, "", err
		}
		protected = append(found.candidates, last)[0]
	}
	switch {
	case !written.Enabled && protected.Enabled:
		return Policy{Policy: *protected}, fmt.Sprintf("authentication was both off and on while revision %d was the "+
			"newest, so authentication is enabled, with the users and roles that it had", p.Revision), nil
	case note == "" && len(auth.Difference(written, last)) > 0:
		note = fmt.Sprintf("users or roles changed while revision %d was the newest (%s); they are restored as they "+
			"were before that; to include the changes, choose a later point by its time",
			p.Revision, describeDifference(written, last))
	}
	return Policy{Policy: *written}, note, nil
}

// foundPolicies is what the files say about a point.
type foundPolicies struct {
	// candidates are in order, and changes are missing between any two. The point has one of them, or one in between.
	candidates  []*auth.Policy
	omitsChange bool // a change precedes the goal's time, but follows a write that is not restored
}

func (p *Plan) findPolicies(ctx context.Context, byRevision bool) (found foundPolicies, _ error) {
	names, around, err := p.policyFilesFrom(ctx, byRevision)
	if err != nil {
		return found, err
	}
	isLater := func(c auth.Change) bool {
		return c.After > p.Revision || (c.After == p.Revision && (byRevision || instant(c.UnixNanos) > p.stateTime))
	}
	// One more file may have a change that was made between the last read and its timestamp.
	for i, name := range names[:min(around+1, len(names))] {
		saved, err := readFile(ctx, p.chain.repository, fullName(p.Chain, name), decodePolicy)
		if i == around && (isUnreadable(err) || (err == nil && len(saved.Changes) == 0)) {
			break
		}
		if err != nil {
			return found, err
		}
		var later []auth.Change
		isSaved := !byRevision && name == p.stateFiles[sectionPolicy] // its times may be ahead, see takeStateDatedAhead
		if n := slices.IndexFunc(saved.Changes, isLater); n >= 0 && !isSaved {
			later, found.omitsChange = saved.Changes[n:], instant(saved.Changes[n].UnixNanos) <= p.stateTime
		}
		policy, err := saved.Before(later)
		if err != nil {
			return found, &DamageError{File: fullName(p.Chain, name), Reason: err.Error()}
		}
		if isDated := len(later) < len(saved.Changes); isDated || (i < around && !saved.Skipped) {
			found.add(policy, isDated)
		}
		if len(later) > 0 {
			break
		}
	}
	return found, nil
}

// add adds the policy of the next file. isDated says that a change before the point has led to it.
func (f *foundPolicies) add(policy *auth.Policy, isDated bool) {
	switch n := len(f.candidates); {
	case n > 0 && isDated && policy.Revision < f.candidates[n-1].Revision:
		// A second writer was slow to save it.
	case isDated:
		f.candidates = []*auth.Policy{policy}
	case n == 0 || policy.Revision != f.candidates[n-1].Revision:
		f.candidates = append(f.candidates, policy)
	}
}

// firstChainWith returns the oldest chain that has a revision, in the history of another chain, or nil. The single
// backups of a cluster whose keys do not change all have the same revision.
func (s *Survey) firstChainWith(r shard.Revision, other ChainID) *Chain {
	for _, c := range s.Chains {
		if c.mayHave(Goal{Revision: r}) && s.historyOf(c.ID) == s.historyOf(other) {
			return c
		}
	}
	return nil
}

// policyFilesFrom returns the files from the last that was read before the plan's moment on, and how many of them reach
// up to the first read after it.
func (p *Plan) policyFilesFrom(ctx context.Context, byRevision bool) (_ []stateName, around int, _ error) {
	moment := p.stateTime
	if byRevision {
		moment = 0
	}
	end, witnessed, err := p.stampAfter(ctx, moment)
	if err != nil {
		return nil, 0, err
	}
	// A skimmed chain may lack the files on both sides.
	listed, err := p.chain.list(ctx, "state/"+sectionPolicy+"-", "", func(fileName) bool { return false })
	if err != nil {
		return nil, 0, err
	}
	last := p.stateFiles[sectionPolicy]
	all := append(witnessed, last) // the read of a witnessed file that is lost then fails
	for _, f := range listed {
		all = append(all, f.name.(stateName))
	}
	slices.SortFunc(all, stateName.compare)
	all = slices.Compact(all)

	first := slices.Index(all, last)
	for byRevision && first > 0 && all[first].revision >= p.Revision && !p.chain.hasExpired(all[first-1]) {
		first--
	}
	n := first + 1
	for n < len(all) {
		previous, next := all[n-1], all[n]
		isRedated := next.revision == previous.revision && next.time == previous.time+1 // see Writer.WriteState
		if end.Revision != 0 && !next.isUpTo(end.Revision, instantOf(end.Time)) && !isRedated {
			break
		}
		if n++; previous.revision > p.Revision { // so next was read after the moment
			break
		}
	}
	return all[first:], n - first, nil
}

// stampAfter returns the first timestamp whose read of the policy began after the plan's revision was written, and that
// is later than a time. It is zero if the listed events have none. witnessed are the policy files that these name.
func (p *Plan) stampAfter(ctx context.Context, t instant) (_ Timestamp, witnessed []stateName, _ error) {
	events := p.chain.events
	first := len(events)
	for first > 0 && (events[first-1].time == 0 || events[first-1].upTo > p.Revision ||
		(events[first-1].upTo == p.Revision && events[first-1].time > t)) {
		first--
	}
	isWritten := false // a timestamp has had the revision
	for i := max(first-1, 0); i < len(events); i++ {
		if events[i].time == 0 && i < len(events)-1 {
			continue
		}
		f, err := p.chain.readEvents(ctx, events[i].eventsName)
		if err != nil && !isUnreadable(err) { // without a file the timestamp is only a later one
			return Timestamp{}, nil, err
		}
		for _, name := range f.witnessed {
			if state, ok := name.(stateName); ok && state.section == sectionPolicy {
				witnessed = append(witnessed, state)
			}
		}
		for _, stamp := range f.timestamps {
			isLater := stamp.Revision > p.Revision || (stamp.Revision == p.Revision && instantOf(stamp.Time) > t)
			if isWritten && isLater {
				return stamp, witnessed, nil
			}
			isWritten = isWritten || stamp.Revision >= p.Revision
		}
	}
	return Timestamp{}, witnessed, nil
}
