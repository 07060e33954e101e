package repository

import (
	"context"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// A HistoriesError refuses a goal that may mean the history of more than one cluster. Name the chain of a choice as
// Goal.History.
type HistoriesError struct {
	Location string
	Choices  []HistoryChoice // the original cluster is first
}

// A HistoryChoice is what one cluster's history has for a goal.
type HistoryChoice struct {
	Chain       ChainID
	Description string // the cluster, and the revision that the goal leads to or why there is none
}

func (e *HistoriesError) Error() string {
	return fmt.Sprintf("%d clusters have backed up to %s, and each has its own history", len(e.Choices), e.Location)
}

// PlanFor is Plan for a restore into a cluster, which may be zero. It never guesses between histories. It takes the
// one that the goal names, the target's own, or the only one that the goal can mean, and otherwise fails with a
// *HistoriesError.
func (s *Survey) PlanFor(ctx context.Context, goal Goal, target shard.ClusterID) (*Plan, error) {
	if goal.History != "" {
		return s.planInHistory(ctx, goal)
	}
	if goal.Chain != "" || len(s.histories) == 1 {
		return s.Plan(ctx, goal)
	}
	var candidates []*history
	for i := range s.histories {
		if h := &s.histories[i]; h.mayBeMeant(goal) {
			if h.cluster == target {
				return s.only(h).Plan(ctx, goal)
			}
			candidates = append(candidates, h)
		}
	}
	switch {
	case len(candidates) == 0:
		return s.Plan(ctx, goal) // which names the windows around the goal
	case len(candidates) == 1:
		return s.only(candidates[0]).Plan(ctx, goal)
	}
	ambiguous := &HistoriesError{Location: s.repository.String()}
	for _, h := range candidates {
		choice, err := s.choiceOf(ctx, h, goal)
		if err != nil {
			return nil, err
		}
		ambiguous.Choices = append(ambiguous.Choices, choice)
	}
	return nil, ambiguous
}

// planInHistory plans a goal that names its history. Two chains of a cluster that went back in time may have the same
// revision, and those of a clock that was set back the same time. The named chain decides between them.
func (s *Survey) planInHistory(ctx context.Context, goal Goal) (*Plan, error) {
	named := s.Chain(goal.History)
	if named == nil && !s.mayHaveExpired(goal.History) {
		return nil, refuse(ErrOutsideWindows, "the repository at %v has no chain %q", s.repository, goal.History)
	}
	if hasPoint := goal.Revision != 0 || !goal.Time.IsZero(); hasPoint && named != nil && named.mayHave(goal) {
		goal.Chain = named.ID
	}
	return s.only(s.historyOf(goal.History)).Plan(ctx, goal)
}

// mayHaveExpired tells a chain that is gone from a mistyped name, which would otherwise count as the founder's.
func (s *Survey) mayHaveExpired(id ChainID) bool {
	if !chainPattern.MatchString(string(id)) {
		return false
	}
	newest := s.historyOf(id).newest
	hasItsNumber := func(other ChainID) bool { return other != id && other.number() == id.number() }
	return newest != "" && id.number() < newest.number() && !slices.ContainsFunc(s.ids, hasItsNumber)
}

// IsSameHistory reports whether two chains belong to one cluster.
func (r *Repository) IsSameHistory(ctx context.Context, a, b ChainID) (bool, error) {
	histories, err := r.readHeirs(ctx)
	if err != nil {
		return false, err
	}
	s := Survey{histories: histories}
	return s.historyOf(a) == s.historyOf(b), nil
}

// mayBeMeant reports whether a goal may be about a history. That need not be able to restore it: if production's backup
// is damaged or has a gap, the user still does not want the data of a drill.
func (h *history) mayBeMeant(goal Goal) bool {
	switch {
	case h.newest == "":
		return false
	case goal.Revision != 0:
		return slices.ContainsFunc(h.windows, func(w Window) bool { return w.has(goal) })
	case goal.Time.IsZero():
		return true
	}
	// An heir has nothing from before the ends that it found.
	endsLater := func(e historyEnd) bool { return e.last >= instantOf(goal.Time) }
	return !slices.ContainsFunc(h.found, endsLater) ||
		slices.ContainsFunc(h.windows, func(w Window) bool { return w.has(goal) })
}

// only returns the survey without the other histories.
func (s *Survey) only(chosen *history) *Survey {
	only := *s
	only.hide(func(c *Chain) bool { return s.historyOf(c.ID) != chosen })
	return &only
}

func (s *Survey) choiceOf(ctx context.Context, h *history, goal Goal) (HistoryChoice, error) {
	cluster := "the restored cluster " + h.cluster.String()
	if h.cluster == s.repository.header.cluster {
		cluster = "the original cluster " + h.cluster.String()
	}
	switch p, err := s.only(h).Plan(ctx, goal); {
	case err == nil:
		text := fmt.Sprintf("%s has revision %d%s", cluster, p.Revision, inParentheses(p.Time))
		return HistoryChoice{p.Chain, text}, nil
	case isRefusal(err), isUnreadable(err):
		return HistoryChoice{h.newest, fmt.Sprintf("%s: %v", cluster, err)}, nil
	default:
		return HistoryChoice{}, err
	}
}
