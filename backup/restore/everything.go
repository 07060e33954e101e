package restore

import (
	"context"
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// EverythingOptions are what only a restore of everything takes.
type EverythingOptions struct {
	MinRevision client.Revision // at which the cluster begins at least
	// Users chooses the users and roles if the backup lacks their changes around the point. Without it such a restore
	// fails with repository.ErrUncertainUsers.
	Users repository.Side
}

// Result describes a restore of everything, also one that has failed.
type Result struct {
	Point
	TargetChanged bool            // by this call or an earlier one; after an error, repeat the restore
	AlreadyDone   bool            // the restore had finished before, and nothing was done; only Keys and Bytes are counted
	FirstRevision client.Revision // the cluster's revisions are above it

	Keys, Bytes          int64
	Leases, Users, Roles int
	Limits               int // without those that this call has left out
	AuthEnabled          bool
	DroppedPins          []*pins.Pin // of the backup, which the cluster does not have
}

// Everything gives a new cluster the state of a backup, or resumes doing that. Its errors are those of the packages bulkload and
// repository.
func Everything(ctx context.Context, c Config, o EverythingOptions) (Result, error) {
	c = c.withDefaults()
	replacing, err := readPrefixRecord(ctx, c.Target, nil)
	if err != nil {
		return Result{}, err
	}
	if replacing.content.Identity != "" {
		return Result{}, &UnfinishedError{unfinishedOf(replacing.content)}
	}
	record, err := bulkload.Inspect(ctx, c.Target)
	if err != nil {
		return Result{}, err
	}
	var earlier *identity
	if record != nil {
		if earlier = c.recorded(record.Identity, record.Command); earlier == nil {
			return Result{}, record.Admit("")
		}
		if record.Finished {
			return c.repeated(ctx, earlier, record, o)
		}
	}
	plan, id, err := c.plan(ctx, earlier)
	if err == nil {
		err = c.chooseUsers(ctx, plan, id.Point, o)
	}
	if err != nil {
		return Result{}, err
	}
	result := Result{Point: id.Point, Users: len(plan.Policy.Users), Roles: len(plan.Policy.Roles), AuthEnabled: plan.Policy.Enabled, Limits: plan.Limits.Len()}
	switch {
	case record == nil:
		history := bulkload.History{Highest: plan.HighestRevision, Time: plan.HighestTime}
		result.FirstRevision, err = c.Target.FirstRevision(ctx, history, o.MinRevision, c.Warn)
	case !id.Resumed:
		err = record.Admit(id.String())
	default:
		result.FirstRevision, err = record.FirstRevision, checkMinRevision(record, o)
	}
	if err != nil {
		return Result{}, err
	}
	result.TargetChanged = id.Resumed
	c.announce(plan, id.Point)
	var pinning bulkload.PinPlan
	if pinning, result.DroppedPins, err = c.planAllPins(ctx, plan, true); err == nil {
		err = c.load(ctx, plan, pinning, id, &result)
	}
	return result, err
}

// repeated handles a restore into a cluster that an earlier one has filled. It succeeds if it has the same goal, as a job has that is
// started again, or if its goal leads to the same revision, unless the keys have changed since.
func (c *Config) repeated(ctx context.Context, id *identity, record *bulkload.Record, o EverythingOptions) (Result, error) {
	listed, err := bulkload.Call(ctx, c.Target, c.Target.Cluster.ListShards, &pb.ListShardsRequest{})
	if err != nil {
		return Result{}, err
	}
	for _, s := range listed.Shards {
		if s.Descriptor_.GetId() != uint64(shard.MetaID) && client.Revision(s.Revision) > record.FirstRevision+1 {
			return Result{}, fmt.Errorf("%w: it was restored from %s, and has been written to since",
				bulkload.ErrNotNew, record.Description)
		}
	}
	repeats, err := c.repeats(ctx, id)
	if err != nil {
		return Result{}, err
	}
	if !repeats {
		_, wanted, err := c.plan(ctx, nil)
		if err != nil {
			return Result{}, err
		}
		if wanted.Chain != id.Chain || wanted.Revision != id.Revision {
			return Result{}, record.Admit(wanted.String())
		}
	}
	return Result{Point: id.Point, AlreadyDone: true, FirstRevision: record.FirstRevision, Keys: record.Keys, Bytes: record.Bytes}, checkMinRevision(record, o)
}

func checkMinRevision(record *bulkload.Record, o EverythingOptions) error {
	if o.MinRevision <= record.FirstRevision {
		return nil
	}
	return fmt.Errorf("the cluster cannot start at revision %d: its restore has already chosen %d; "+
		"finish the restore without --min-revision, and then repeat it with --min-revision and --replace",
		o.MinRevision, record.FirstRevision)
}

// load reads the events, and then fills the cluster. It completes a result that has its first revision.
func (c *Config) load(
	ctx context.Context, plan *repository.Plan, pinning bulkload.PinPlan, id identity, result *Result,
) error {
	// Also a restore that resumes opens all keys: it must grant the leases of those that are written already.
	reader, spans, err := c.open(ctx, plan, nil, nil)
	if err != nil {
		return err
	}
	defer reader.Close()
	if !id.Resumed {
		if warning, err := c.Target.SpaceWarning(ctx, bytesOf(spans)); err != nil {
			return err
		} else if warning != "" {
			c.Warn(warning)
		}
	}
	result.Leases = len(plan.Leases)
	source := bulkload.Source{
		Identity: id.String(), Description: c.describe(id.Point), Command: id.Command, FirstRevision: result.FirstRevision,
		Borders: keptBorders(plan.Shards), Spans: spans, Keys: reader.Keys, Settings: plan.Settings, Limits: plan.Limits.Set, Policy: &plan.Policy.Policy,
		Leases: func(ctx context.Context) (leases []bulkload.Lease, err error) {
			leases, err = c.readLeases(ctx, reader)
			result.Leases = len(leases)
			return leases, err
		},
	}
	if c.DryRun {
		return c.readAll(ctx, source, result)
	}
	if err := c.setPins(ctx, pinning); err != nil {
		return err
	}
	loaded, err := bulkload.Load(ctx, c.Target, source, bulkload.Options{Warn: c.Warn, Progress: func(p bulkload.Progress) {
		if p.Phase != bulkload.WritingKeys { // its figures are no bytes
			p = bulkload.Progress{Phase: p.Phase}
		}
		c.Progress(Progress{Phase: p.Phase.String(), Done: p.Done, Total: p.Total, Earlier: p.Earlier})
	}})
	result.TargetChanged = result.TargetChanged || loaded.TargetChanged
	result.AlreadyDone, result.FirstRevision, result.Keys, result.Bytes = loaded.AlreadyDone, loaded.FirstRevision, loaded.Keys, loaded.Bytes
	result.Limits -= loaded.LimitsLeftOut
	return err
}

func keptBorders(shards repository.Shards) (borders [][]byte) {
	for _, s := range shards {
		if s.Kept {
			borders = append(borders, s.Start)
		}
	}
	return borders
}

// readAll counts what a source has, and so finds any damage that would fail its load.
func (c *Config) readAll(ctx context.Context, source bulkload.Source, result *Result) error {
	total := bytesOf(source.Spans)
	for kv, err := range source.Keys(ctx, nil, nil) {
		if err != nil {
			return err
		}
		result.Keys++
		result.Bytes += int64(len(kv.Key) + len(kv.Value))
		c.reportKey(phaseChecking, result.Keys, result.Bytes, total)
	}
	_, err := source.Leases(ctx)
	return err
}

// reportKey reports the progress after some of the keys that are read.
func (c *Config) reportKey(phase string, keys, bytes, total int64) {
	if keys%64 == 1 {
		c.Progress(Progress{Phase: phase, Done: bytes, Total: max(bytes, total)})
	}
}
