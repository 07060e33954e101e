package repository

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// PlanFor is Plan for a restore into a cluster. Of several histories it takes that cluster's own, or else the one that
// has succeeded the others. If there are rivals it fails with ErrRivals. A revision belongs to one history anyway.
func (s *Survey) PlanFor(ctx context.Context, goal Goal, target shard.ClusterID) (*Plan, error) {
	if goal.Chain != "" || goal.Revision != 0 || len(s.histories) == 1 {
		return s.Plan(ctx, goal)
	}
	candidates := s.candidates(goal.Time, target)
	if len(candidates) > 1 {
		var choices []string
		for _, h := range candidates {
			w, _ := h.windowAt(goal.Time)
			choices = append(choices, fmt.Sprintf("chain %s has %v of %s", w.Chain, w, s.describe(h)))
		}
		return nil, refuse(ErrRivals, "several clusters have backed up to %v side by side: %s",
			s.repository, strings.Join(choices, ", and "))
	}
	chosen := s.historyOfCluster(target)
	if len(candidates) == 1 {
		chosen = candidates[0]
	}
	if chosen == nil {
		return s.Plan(ctx, goal) // which names the windows around the goal
	}
	only := *s
	only.hide(func(c *Chain) bool { h := s.historyOf(c.ID); return h != chosen && len(h.windows) > 0 })
	p, err := only.Plan(ctx, goal)
	if err == nil && chosen.cluster != target && chosen.cluster != s.repository.header.cluster {
		p.notef("chain %s is the history of %s; those of earlier clusters have chains of their own",
			p.Chain, s.describe(chosen))
	}
	return p, err
}

// candidates returns the histories that a restore of a time, or of the newest revision, may mean.
func (s *Survey) candidates(t time.Time, target shard.ClusterID) []*history {
	own := s.historyOfCluster(target)
	var current, covering []*history
	for i := range s.histories {
		h := &s.histories[i]
		if len(h.windows) == 0 || (own != nil && h != own && !own.follows(h)) {
			continue
		}
		_, covers := h.windowAt(t)
		if h == own && covers {
			return []*history{h}
		}
		if covers {
			covering = append(covering, h)
		}
		if !slices.ContainsFunc(s.histories, func(heir history) bool { return heir.succeeds(h) }) {
			current = append(current, h)
		}
	}
	if t.IsZero() || (len(covering) == 1 && covering[0] != &s.histories[0] && slices.Contains(current, covering[0])) {
		return current // a copy that has outlived its original is still its rival
	}
	return covering
}

// historyOfCluster returns nil if nothing of the cluster is restorable.
func (s *Survey) historyOfCluster(cluster shard.ClusterID) *history {
	for i, h := range s.histories {
		if h.cluster == cluster && len(h.windows) > 0 {
			return &s.histories[i]
		}
	}
	return nil
}

func (h *history) follows(earlier *history) bool {
	return slices.ContainsFunc(h.found, func(e historyEnd) bool { return e.cluster == earlier.cluster })
}

func (h *history) succeeds(earlier *history) bool {
	return len(h.windows) > 0 && slices.ContainsFunc(h.found, func(e historyEnd) bool {
		return e.cluster == earlier.cluster && e.highest >= earlier.highest && e.last >= earlier.last
	})
}

// windowAt returns the newest window that has a time, or else the newest. All windows have the zero time.
func (h *history) windowAt(t time.Time) (_ Window, covers bool) {
	for _, w := range slices.Backward(h.windows) {
		if t.IsZero() || (!t.Before(w.FirstTime) && !t.After(w.LastTime)) {
			return w, true
		}
	}
	return h.windows[len(h.windows)-1], false
}

func (s *Survey) describe(h *history) string {
	if h.cluster == s.repository.header.cluster {
		return "the original cluster " + h.cluster.String()
	}
	return "the restored cluster " + h.cluster.String()
}
