package repository

// Users and roles have no revisions. The backup reads them, then takes a timestamp, and names the file by that. So the
// policy of a moment is known only to lie between two reads:
//
//	read A, stamp 10      read B, stamp 14      read C, stamp 20
//	                 revision 12 is written
//
// Revision 12 was written after read A and before stamp 14, which may be after read B. Only read C is certainly later.
// A restore of it therefore gets what A, B and C all allow. Usually they are the same, and only A has a file.
//
// This needs nothing but the names and the timestamps, so it holds for the backups of every release.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/shard"
)

// StrictPolicy returns users and roles that allow nothing that was forbidden at the plan's revision, and a note
// if they differ from Plan.Policy, which is the last that was saved. byRevision says that the user has named the
// revision. That means the moment of its write too, and not only the last at which it was the newest.
//
// It fails with ErrUncertainUsers, ErrDamaged, ErrNewerFormat or an error of the location.
func (p *Plan) StrictPolicy(ctx context.Context, byRevision bool) (_ Policy, note string, err error) {
	if p.Policy.Skipped {
		return p.Policy, "", nil
	}
	var common commonPolicy
	if c := p.firstChain; byRevision && c != nil && c != p.chain { // it was closer to the write
		earlier := &Plan{Chain: c.ID, Revision: p.Revision, chain: c, stateFiles: c.stateAt(p.Revision, lastInstant)}
		if _, err := earlier.addPolicies(ctx, &common, byRevision); err != nil {
			return Policy{}, "", err
		}
	}
	end, err := p.addPolicies(ctx, &common, byRevision)
	if err != nil {
		return Policy{}, "", err
	}
	if p.stateFiles[sectionPolicy].compare(end) > 0 && p.Policy.Enabled {
		common.restrict(&p.Policy.Policy, true)
	}
	strict, err := common.result()
	switch {
	case errors.Is(err, ErrUncertainUsers):
		return Policy{}, "", refuse(err, "users and roles changed too often around revision %d to tell whether "+
			"authentication was on, and the backup has no root user to enable it with", p.Revision)
	case strict == nil:
		return p.Policy, "", nil
	}
	if differences := policyDifferences(&p.Policy.Policy, strict, common.hasGap); len(differences) > 0 {
		note = fmt.Sprintf("users and roles changed around revision %d, so the restore allows only what was "+
			"allowed both before and after: %s", p.Revision, strings.Join(differences, "; "))
	}
	return Policy{Policy: *strict}, note, nil
}

// addPolicies adds the policies around the plan's moment, and returns the file of the last.
func (p *Plan) addPolicies(ctx context.Context, common *commonPolicy, byRevision bool) (stateName, error) {
	names, err := p.policyFilesAround(ctx, byRevision)
	if err != nil {
		return stateName{}, err
	}
	common.previous = nil
	for _, name := range names {
		saved, err := readFile(ctx, p.chain.repository, fullName(p.Chain, name), decodePolicy)
		if err != nil {
			return stateName{}, err
		}
		if !saved.Skipped {
			common.addNext(&saved.Policy)
		}
	}
	return names[len(names)-1], nil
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

// policyFilesAround returns the files from the last that was read before the plan's moment to the first read after it.
func (p *Plan) policyFilesAround(ctx context.Context, byRevision bool) ([]stateName, error) {
	moment := p.stateTime
	if byRevision {
		moment = 0
	}
	end, witnessed, err := p.stampAfter(ctx, moment)
	if err != nil {
		return nil, err
	}
	// A skimmed chain may lack the files on both sides.
	listed, err := p.chain.list(ctx, "state/"+sectionPolicy+"-", "", func(fileName) bool { return false })
	if err != nil {
		return nil, err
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
	return all[first:n], nil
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
