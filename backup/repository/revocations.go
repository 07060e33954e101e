package repository

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/access/revocation"
)

// Revocations returns the certificates that were revoked when the repository's clusters were last backed up, whatever
// point is restored: a restore to yesterday must not give access back to an admin who has left today. The notes name
// newer files that could not be read.
//
// Single backups lie beside a continuous one, and clocks are set back, so only the policy's revision tells which chain
// of a cluster has the last one.
func (r *Repository) Revocations(ctx context.Context) (all revocation.List, notes []string, _ error) {
	ids, err := r.chainIDs(ctx)
	if err != nil {
		return nil, nil, err
	}
	s := &Survey{repository: r}
	if s.histories, err = r.readHeirs(ctx); err != nil {
		return nil, nil, err
	}
	found := make([]lastRevocations, len(ids))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(skimsMax)
	for i, id := range ids {
		group.Go(func() (err error) {
			found[i], err = newChain(r, id).lastRevocations(groupCtx)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, nil, err
	}
	newest := map[*history]lastRevocations{}
	for i, last := range found {
		h := s.historyOf(ids[i])
		if last.revision >= newest[h].revision {
			newest[h] = last
		} else if last.damage != nil {
			newest[h] = lastRevocations{newest[h].list, newest[h].revision, last.damage}
		}
	}
	for i := range s.histories {
		last := newest[&s.histories[i]]
		if all, err = all.Merge(last.list); err != nil {
			return nil, nil, err
		}
		if last.damage != nil {
			notes = append(notes, fmt.Sprintf("certificates that were revoked last may be accepted again, so check "+
				"`kiloraft cert status`: %v", last.damage))
		}
	}
	return all, notes, nil
}

// lastRevocations is what the last readable policy of a chain has.
type lastRevocations struct {
	list     revocation.List
	revision uint64 // of the policy; 0: there is none, or it was skipped
	damage   error  // of a later file
}

func (c *Chain) lastRevocations(ctx context.Context) (last lastRevocations, _ error) {
	files, err := c.list(ctx, "state/"+sectionPolicy+"-", "", func(fileName) bool { return false })
	if err != nil {
		return last, err
	}
	slices.SortFunc(files, func(a, b listedFile) int { return a.name.(stateName).compare(b.name.(stateName)) })
	for _, f := range slices.Backward(files) {
		switch policy, err := readFile(ctx, c.repository, fullName(c.ID, f.name.(stateName)), decodePolicy); {
		case isUnreadable(err):
			last.damage = err
		case err != nil || !policy.Skipped:
			last.list, last.revision = policy.Revocations, policy.Revision
			return last, err
		}
	}
	return last, nil
}
