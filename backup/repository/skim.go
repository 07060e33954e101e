package repository

// A busy month is 2.6 million files, and a takeover or a restore needs a few of them. Skimming finds these by their
// names.
//
// It searches for the last events files before the goal. The last of them names the newest manifest and state that its
// writer knew, and the listings of the other folders begin there. The events between that full backup and the goal are
// assumed to be there, until a restore has chosen the chain and lists them.
//
// A skimmed chain has less than a surveyed one, and nothing else. So a plan that succeeds is right. One that is refused
// may have missed something, and is made again from a Survey.

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/shard"
)

// skimsMax bounds the chains that are skimmed at once.
const skimsMax = 16

// Plan is Survey.PlanFor, in a time that does not grow with the age of the repository. target may be zero.
func (r *Repository) Plan(ctx context.Context, goal Goal, target shard.ClusterID) (*Plan, error) {
	s, err := r.skim(ctx, goal)
	if err != nil {
		return nil, err
	}
	p, err := s.PlanFor(ctx, goal, target)
	for err == nil && p.chain.assumesEvents && p.chain.events[0].after > p.bases[0].Start {
		if err = p.chain.listEventsAfter(ctx, p.bases[0].Start); err == nil {
			p, err = s.PlanFor(ctx, goal, target)
		}
	}
	_, isAmbiguous := errors.AsType[*HistoriesError](err)
	switch {
	case err == nil && p.Revision >= p.chain.stateFrom && !p.isInPause:
		return p, nil
	case err != nil && !isRefusal(err) && !isAmbiguous && !isUnreadable(err):
		return nil, err
	case (errors.Is(err, ErrOutsideWindows) || isAmbiguous) && s.endsBefore(goal):
		return nil, err
	}
	if s, err = r.Survey(ctx); err != nil {
		return nil, err
	}
	return s.PlanFor(ctx, goal, target)
}

// endsBefore reports whether no chain goes on beyond a goal.
func (s *Survey) endsBefore(goal Goal) bool {
	return !slices.ContainsFunc(slices.Concat(s.Chains, s.hidden), func(c *Chain) bool { return c.goesBeyond(goal) })
}

// skim returns a Survey of the chains that matter for a goal, without sizes.
//
// A cluster's continuous chains follow each other, and single ones lie beside them. So it goes back to the last
// continuous chain that has the goal. The one before that is needed too: its revisions or its times may have been
// higher.
func (r *Repository) skim(ctx context.Context, goal Goal) (*Survey, error) {
	ids, err := r.chainIDs(ctx)
	if err != nil {
		return nil, err
	}
	s := &Survey{repository: r, ids: slices.Clone(ids)}
	if s.histories, err = r.readHeirs(ctx); err != nil {
		return nil, err
	}
	slices.Reverse(ids)
	const enough = 2
	continuous := map[*history]int{} // from the one that has the goal on
	for n := enough; len(ids) > 0; n = min(2*n, skimsMax) {
		chains := make([]*Chain, min(n, len(ids)))
		group, groupCtx := errgroup.WithContext(ctx)
		for i := range chains {
			group.Go(func() (err error) {
				chains[i], err = r.skimChain(groupCtx, ids[i], goal)
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return nil, err
		}
		for _, c := range slices.DeleteFunc(slices.Clone(chains), func(c *Chain) bool { return c.Files == 0 }) {
			s.Chains = append(s.Chains, c)
			if h := s.historyOf(c.ID); (continuous[h] > 0 || c.mayHave(goal)) && c.mayBeContinuous(ctx) {
				continuous[h]++
			}
		}
		ids = slices.DeleteFunc(ids[len(chains):], func(id ChainID) bool {
			return continuous[s.historyOf(id)] >= enough && id != goal.Chain && id != goal.History
		})
	}
	slices.Reverse(s.Chains)
	sortChains(s.Chains)
	s.divide()
	return s, nil
}

// mayHave reports whether a window of the chain has a goal, as far as its ends tell.
func (c *Chain) mayHave(goal Goal) bool {
	return slices.ContainsFunc(c.Windows, func(w Window) bool { return w.has(goal) })
}

func (w Window) has(goal Goal) bool {
	return (goal.Revision == 0 || (w.First <= goal.Revision && goal.Revision <= w.Last)) &&
		(goal.Time.IsZero() || (!goal.Time.Before(w.FirstTime) && !goal.Time.After(w.LastTime)))
}

// chainIDs checks the repository, and returns its chains in the order of their numbers. Some may have no files.
func (r *Repository) chainIDs(ctx context.Context) (ids []ChainID, err error) {
	if err := r.Check(ctx); err != nil {
		return nil, err
	}
	folders, err := r.location.Folders(ctx)
	for _, folder := range folders {
		if chainPattern.MatchString(folder) {
			ids = append(ids, ChainID(folder))
		}
	}
	return ids, err
}

// ChainEnd returns as much of a chain as a writer needs to go on with it, or nil if it has no files. A hole before its
// last events files is not noticed.
func (r *Repository) ChainEnd(ctx context.Context, id ChainID) (*Chain, error) {
	if err := r.Check(ctx); err != nil || id == "" {
		return nil, err
	}
	c, err := r.skimChain(ctx, id, Goal{})
	if err != nil || c.Files == 0 {
		return nil, err
	}
	return c, nil
}
