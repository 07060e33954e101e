package restore

import (
	"context"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/backup/repository"
)

// Point is the moment of a backup that is restored.
type Point struct {
	Chain    repository.ChainID
	Revision client.Revision
	Time     time.Time // see repository.Plan
	Resumed  bool      // an earlier restore has chosen it
}

// identity is what the cluster's record says about a restore, so that another process can make the same plan. Records keep its
// text, so that never changes.
type identity struct {
	cluster string // the repository's
	Point
	goalTime time.Time // zero: the goal had none. Users and settings may change between two revisions.
	newest   bool      // the goal had neither a revision nor a time
}

const identityFormat = "backup %s %s %d %d %d %t"

func (id identity) String() string {
	return fmt.Sprintf(identityFormat, id.cluster, id.Chain, id.Revision, unixNanos(id.Time), unixNanos(id.goalTime), id.newest)
}

// parseIdentity returns the identity of a restore from a repository, or nil if the text is that of anything else.
func parseIdentity(text string, cluster string) *identity {
	id := &identity{Point: Point{Resumed: true}}
	var pointTime, goalTime int64
	_, err := fmt.Sscanf(text, identityFormat, &id.cluster, &id.Chain, &id.Revision, &pointTime, &goalTime, &id.newest)
	if id.Time, id.goalTime = fromUnixNanos(pointTime), fromUnixNanos(goalTime); err != nil || id.cluster != cluster || id.String() != text {
		return nil
	}
	return id
}

func unixNanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func fromUnixNanos(n int64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.Unix(0, n).UTC()
}

// meets reports whether a goal names this identity's point, or leaves it open. A nil identity meets none.
func (id *identity) meets(goal repository.Goal) bool {
	return id != nil && (goal.Chain == "" || goal.Chain == id.Chain) && (goal.Revision == 0 || goal.Revision == id.Revision) &&
		(goal.Time.IsZero() || goal.Time.Equal(id.goalTime))
}

func asksForNewest(goal repository.Goal) bool { return goal.Revision == 0 && goal.Time.IsZero() }

// recorded returns the identity in a record's text if it belongs to the configured repository, or nil.
func (c *Config) recorded(text string) *identity {
	return parseIdentity(text, c.Repository.ClusterID().String())
}

// plan returns the plan for the goal. That is the plan of an earlier restore if the goal leaves it open, or leads to its revision.
// earlier may be nil.
func (c *Config) plan(ctx context.Context, earlier *identity) (*repository.Plan, identity, error) {
	c.Progress(Progress{Phase: phaseListing})
	survey, err := c.Repository.Survey(ctx)
	if err != nil {
		return nil, identity{}, err
	}
	if !earlier.meets(c.Goal) {
		plan, err := survey.Plan(ctx, c.Goal)
		if err != nil {
			return nil, identity{}, err
		}
		if !earlier.meets(repository.Goal{Chain: plan.Chain, Revision: plan.Revision}) {
			point := Point{Chain: plan.Chain, Revision: plan.Revision, Time: plan.Time}
			return plan, identity{cluster: c.Repository.ClusterID().String(), Point: point, goalTime: c.Goal.Time, newest: asksForNewest(c.Goal)}, nil
		}
	}
	plan, err := earlier.planAgain(ctx, survey)
	if err != nil {
		err = fmt.Errorf("the interrupted restore of revision %d cannot go on: %w", earlier.Revision, err)
	}
	return plan, *earlier, err
}

func (id *identity) planAgain(ctx context.Context, survey *repository.Survey) (*repository.Plan, error) {
	if !id.goalTime.IsZero() {
		// A late file of a second writer may have a timestamp that is closer to the time.
		if plan, err := survey.Plan(ctx, repository.Goal{Chain: id.Chain, Time: id.goalTime}); err != nil || plan.Revision == id.Revision {
			return plan, err
		}
	}
	return survey.Plan(ctx, repository.Goal{Chain: id.Chain, Revision: id.Revision})
}

// announce tells the caller what will be restored.
func (c *Config) announce(plan *repository.Plan, p Point) {
	c.Planned(p)
	for _, note := range plan.Notes {
		c.Warn("warning: " + note)
	}
}

// describe returns the text of a point for the cluster's record.
func (c *Config) describe(p Point) string {
	return fmt.Sprintf("revision %d of %v", p.Revision, c.Repository)
}
