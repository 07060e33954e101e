package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// ErrCannotResume wraps the reason for which the backup no longer has the point of an interrupted restore.
var ErrCannotResume = errors.New("the interrupted restore cannot go on")

// Point is the moment of a backup that is restored.
type Point struct {
	Chain    repository.ChainID
	Revision client.Revision
	Time     time.Time // see repository.Plan
	Resumed  bool      // an earlier restore has chosen it
	Command  string    // that continues the restore

	byRevision bool // the goal has named the revision
}

// identity is what the cluster's record says about a restore, so that another process can make the same plan. Records keep its
// text, so that never changes.
type identity struct {
	cluster string // the repository's
	Point
	goalTime time.Time // zero: the goal had none. Users and settings may change between two revisions.
	newest   bool      // the goal had neither a revision nor a time
	ago      time.Duration
	scope    string // which keys are written by puts, and how; "": all in bulk, or the record is of 0.7.0 or earlier
}

const (
	identityFormat = "backup %s %s %d %d %d %t"
	requestFormat  = " %d %q" // follows unless ago and scope are zero
)

func (id identity) String() string {
	text := fmt.Sprintf(identityFormat, id.cluster, id.Chain, id.Revision, unixNanos(id.Time), unixNanos(id.goalTime), id.newest)
	if id.ago == 0 && id.scope == "" {
		return text
	}
	return text + fmt.Sprintf(requestFormat, id.ago, id.scope)
}

// parseIdentity returns the identity of a restore from a repository, or nil if the text is that of anything else.
func parseIdentity(text string, cluster string) *identity {
	id := &identity{Point: Point{Resumed: true}}
	var pointTime, goalTime int64
	_, _ = fmt.Sscanf(text, identityFormat+requestFormat, // the comparison below finds what it has not read
		&id.cluster, &id.Chain, &id.Revision, &pointTime, &goalTime, &id.newest, &id.ago, &id.scope)
	id.Time, id.goalTime = fromUnixNanos(pointTime), fromUnixNanos(goalTime)
	if id.cluster != cluster || id.String() != text {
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

// repeats reports whether the configured goal is the one that an earlier restore was given, or names its revision.
func (c *Config) repeats(ctx context.Context, earlier *identity) (bool, error) {
	if earlier == nil || !c.repeatsPoint(earlier) {
		return false, nil
	}
	switch goal := c.Goal; {
	case goal.Chain != "":
		return goal.Chain == earlier.Chain, nil
	case goal.History == "", goal.History == earlier.Chain:
		return true, nil
	case goal.Revision != 0: // two chains of a history may differ at one revision, so only the plan tells
		return false, nil
	}
	return c.Repository.IsSameHistory(ctx, c.Goal.History, earlier.Chain)
}

func (c *Config) repeatsPoint(earlier *identity) bool {
	switch goal := c.Goal; {
	case goal.Revision != 0:
		return goal.Revision == earlier.Revision
	case goal.Time.IsZero():
		return earlier.newest
	}
	return c.Goal.Time.Equal(earlier.goalTime) || (c.Ago != 0 && c.Ago == earlier.ago)
}

// recorded returns the identity in a record if it belongs to the configured repository, or nil.
func (c *Config) recorded(text, command string) *identity {
	id := parseIdentity(text, c.Repository.ClusterID().String())
	if id != nil {
		id.Command = command
	}
	return id
}

// plan returns the plan for the goal. That is the plan of an earlier restore if the goal repeats it, or leads to its revision.
// earlier may be nil.
func (c *Config) plan(ctx context.Context, earlier *identity) (*repository.Plan, identity, error) {
	c.Progress(Progress{Phase: phaseListing})
	repeats, err := c.repeats(ctx, earlier)
	if err != nil {
		return nil, identity{}, err
	}
	if !repeats {
		if err := c.checkDistance(ctx); err != nil {
			return nil, identity{}, err
		}
		plan, err := c.Repository.Plan(ctx, c.Goal, c.Target.Client.Cluster())
		if err != nil {
			return nil, identity{}, err
		}
		if earlier == nil || plan.Chain != earlier.Chain || plan.Revision != earlier.Revision {
			return plan, c.identityOf(plan), nil
		}
	}
	id := *earlier
	id.byRevision = !id.newest && id.goalTime.IsZero()
	if c.Ago == 0 { // or else the command has the time that the distance leads to now
		id.Command = c.Command
	}
	plan, err := id.planAgain(ctx, c.Repository)
	if errors.Is(err, repository.ErrOutsideWindows) || errors.Is(err, repository.ErrNothingRestorable) {
		err = fmt.Errorf("%w: %w", ErrCannotResume, err)
	}
	return plan, id, err
}

func (c *Config) identityOf(plan *repository.Plan) identity {
	return identity{
		cluster: c.Repository.ClusterID().String(),
		Point: Point{
			Chain: plan.Chain, Revision: plan.Revision, Time: plan.Time, Command: c.Command,
			byRevision: c.Goal.Revision != 0,
		},
		goalTime: c.Goal.Time, newest: c.Goal.Revision == 0 && c.Goal.Time.IsZero(), ago: c.Ago,
	}
}

func (id *identity) planAgain(ctx context.Context, r *repository.Repository) (*repository.Plan, error) {
	if !id.goalTime.IsZero() {
		// A late file of a second writer may have a timestamp that is closer to the time.
		// And the clock may have been set back over the time since.
		plan, err := r.Plan(ctx, repository.Goal{Chain: id.Chain, Time: id.goalTime}, shard.ClusterID{})
		if !errors.Is(err, repository.ErrUncertainTime) && (err != nil || plan.Revision == id.Revision) {
			return plan, err
		}
	}
	return r.Plan(ctx, repository.Goal{Chain: id.Chain, Revision: id.Revision}, shard.ClusterID{})
}

// chooseUsers gives a plan the users and roles of its point, and the newest list of revoked certificates.
func (c *Config) chooseUsers(ctx context.Context, plan *repository.Plan, p Point, o EverythingOptions) error {
	policy, note, err := plan.PolicyAt(ctx, p.byRevision, o.Users)
	if err != nil {
		return err
	}
	if plan.Policy = policy; note != "" {
		plan.Notes = append(plan.Notes, note)
	}
	revoked, notes, err := c.Repository.Revocations(ctx)
	plan.Policy.Revocations, plan.Notes = revoked, append(plan.Notes, notes...)
	return err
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

// isForeign reports whether the cluster is neither the backup's own, nor was restored from it. load may be nil.
func (c *Config) isForeign(load *bulkload.Record) bool {
	return c.Target.Client.Cluster() != c.Repository.ClusterID() && (load == nil || c.recorded(load.Identity, "") == nil)
}
